//! History files in common formats are either checked, or rejected with an error that states the cause.

use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;
use gossip_check::history::Op;
use gossip_check::judge::{Options, Validity, Verdict, check_file};

/// Two grants of one shard. If `fence` is 1, the second grant repeats the first one's fence.
fn grants(fence: i64) -> Vec<String> {
    let grant = |process: i64, worker: &str, fence: i64, at: i64| {
        let asked = format!(":shard \"s\", :worker \"{worker}\", :op-id \"{worker}\"");
        let granted = format!(":fence {fence}, :granted {}, :deadline {}, :cursor nil", at * 1000, at * 1000 + 500);
        [
            format!("{{:process {process}, :type :invoke, :f :acquire, :value {{{asked}}}, :time {at}}}"),
            format!("{{:process {process}, :type :ok, :f :acquire, :value {{{asked}, {granted}}}, :time {}}}", at + 1),
        ]
    };
    [grant(0, "a", 1, 10), grant(1, "b", fence, 20)].concat()
}

fn bad() -> Vec<String> {
    grants(1)
}

fn good() -> Vec<String> {
    grants(2)
}

fn checked(bytes: &[u8]) -> Result<(Vec<Op>, Verdict), String> {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(bytes).unwrap();
    check_file(file.path(), &Options::default()).map_err(|error| error.to_string())
}

fn validity(bytes: &[u8]) -> Validity {
    checked(bytes).unwrap().1.validity
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut packed = GzEncoder::new(Vec::new(), Compression::default());
    packed.write_all(bytes).unwrap();
    packed.finish().unwrap()
}

fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes).collect()
}

#[test]
fn all_file_formats_give_the_same_verdict() {
    for (lines, expected) in [(good(), Validity::True), (bad(), Validity::False)] {
        let plain = lines.join("\n") + "\n";
        let forms: Vec<(&str, Vec<u8>)> = vec![
            ("lines", plain.clone().into()),
            ("without a last line break", lines.join("\n").into()),
            ("CRLF", lines.join("\r\n").into()),
            ("CR after a comment", format!("; kept\r{}", lines.join("\r")).into()),
            ("blank lines and a byte-order mark", format!("\u{feff}\n\n{}\n\n", lines.join("\n\n")).into()),
            ("a vector", format!("[{}]", lines.join("\n ")).into()),
            ("a vector on one line", format!("[{}]\n", lines.join(", ")).into()),
            ("a list", format!("; kept\n(\n{}\n)\n", lines.join("\n")).into()),
            ("a list with ops over several lines", format!("({})", lines.join("\n").replace(", ", ",\n  ")).into()),
            (
                "Jepsen's tag",
                format!("[{}]", lines.join("\n").replace("{:process", "#jepsen.history.Op{:process")).into(),
            ),
            ("gzip", gzip(plain.as_bytes())),
            ("gzip in two members", [gzip(lines[0].as_bytes()), gzip(lines[1..].join("\n").as_bytes())].concat()),
            ("UTF-16", utf16(&format!("\u{feff}{plain}"), u16::to_le_bytes)),
            ("UTF-16, big endian", utf16(&format!("\u{feff}{plain}"), u16::to_be_bytes)),
            ("UTF-16 in gzip", gzip(&utf16(&format!("\u{feff}{plain}"), u16::to_le_bytes))),
        ];
        for (form, bytes) in forms {
            assert_eq!(validity(&bytes), expected, "{form}");
        }
    }
}

/// A truncated history may be reported as invalid, but never as valid.
#[test]
fn truncated_history_is_checked_up_to_its_end() {
    let torn = |lines: Vec<String>| {
        let next = "#jepsen.history.Op{:process 7, :type :invoke, :f :acquire, :value {:shard \"s é\", :wor";
        let whole = lines.join("\n") + "\n";
        let mut forms: Vec<Vec<u8>> =
            (1..=next.len()).map(|to| [whole.as_bytes(), &next.as_bytes()[..to]].concat()).collect();
        forms.push(format!("{whole}{next}\n").into());
        forms.push([whole.as_bytes(), &[0; 5000]].concat());
        forms.push([format!("{whole}{next}").as_bytes(), &[0; 5000]].concat());
        forms.push(format!("[{whole}{next}").into());
        forms.push(format!("[{whole}").into());
        forms.push(format!("{whole}{}", next.replace(", ", ",\n ")).into());
        let wide = utf16(&format!("\u{feff}{whole}"), u16::to_le_bytes);
        forms.push(wide[..wide.len() - 1].into());
        forms
    };

    for (lines, expected) in [(good(), Validity::Unknown), (bad(), Validity::False)] {
        for bytes in torn(lines) {
            let (ops, verdict) = checked(&bytes).unwrap();
            let content = String::from_utf8_lossy(&bytes).into_owned();
            assert_eq!((ops.len(), verdict.validity), (4, expected), "{content}");
            assert!(verdict.diagnostics.missing_evidence[0].contains("is truncated"), "{content}");
        }
    }

    let many = grants(1).into_iter().chain((30..9000).map(|i| {
        format!("{{:process :nemesis, :type :info, :f :note, :value {}, :time {i}}}", i64::wrapping_mul(i, i << 40))
    }));
    let packed = gzip(many.collect::<Vec<_>>().join("\n").as_bytes());
    assert_eq!(validity(&packed[..packed.len() / 2]), Validity::False, "truncated gzip");
}

#[test]
fn invalid_file_is_rejected_with_its_cause() {
    let lines = good();
    let broken = [&lines[0], "{:process 1, :type :invoke, :f :acquire, :value {:shard", &lines[2]].join("\n");
    let json = r#"[{"process": 0, "type": "invoke", "f": "acquire", "value": null, "time": 1}]"#;
    let tar = [format!("{:\0<257}", "store/history.edn").as_bytes(), b"ustar\0", &[0; 250]].concat();
    for (bytes, words) in [
        (broken.as_bytes(), "line 2:"),
        (json.as_bytes(), "as in JSON"),
        (b"\x28\xb5\x2f\xfd\0\0\0\0", "is a zstd file"),
        (b"PK\x03\x04\0\0\0\0", "is a zip file"),
        (&tar, "is a tar file"),
        (&gzip(&tar), "is a tar file"),
        (b"0\t:invoke\t:write\t3\n", "is not a map: a history holds ops in EDN"),
    ] {
        let error = checked(bytes).unwrap_err();
        assert!(error.contains(words), "{error}");
    }
    let error = check_file(&std::env::temp_dir(), &Options::default()).unwrap_err().to_string();
    assert!(error.contains("the path is a folder"), "{error}");
}

#[test]
fn an_empty_verdict_has_a_reason() {
    let op = |typ: &str, f: &str, value: &str, time: i64| {
        format!("{{:process 0, :type :{typ}, :f :{f}, :value {value}, :time {time}}}\n")
    };
    let call = |f: &str, value: &str| op("invoke", f, value, 1) + &op("ok", f, value, 2);
    for (text, words) in [
        (call("write", "3") + &call("read", "7"), "in the history is known (:read, :write)"),
        (call("acquire", "nil") + &call("release", "nil"), "name no shard, run or node"),
        (op("invoke", "acquire", "{:shard \"s\"}", 1), "0 of 1 operations were answered"),
        ("; nothing\n".to_owned(), "no client operations"),
    ] {
        let (_, verdict) = checked(text.as_bytes()).unwrap();
        assert_eq!(verdict.validity, Validity::Unknown);
        assert!(verdict.reason.as_ref().is_some_and(|reason| reason.contains(words)), "{:?}", verdict.reason);
    }
}

#[test]
fn corruption_does_not_hide_an_earlier_violation() {
    let damaged = |lines: Vec<String>| [lines.join("\n"), "Killed".into(), good().join("\n")].join("\n");
    let (_, verdict) = checked(damaged(bad()).as_bytes()).unwrap();
    assert_eq!(verdict.validity, Validity::False);
    assert!(verdict.diagnostics.harness[0].contains("line 5"), "{:?}", verdict.diagnostics);
    assert!(checked(damaged(good()).as_bytes()).unwrap_err().contains("line 5"));
}
