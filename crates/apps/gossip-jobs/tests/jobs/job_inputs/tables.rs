//! `run create --csv` and `--jsonl`.

use serde_json::json;

use crate::fixture::{Fixture, expect_exit};

/// Creates a job from `content`. Returns the output of that, and the values of `placeholders` for each item.
fn read(fixture: &Fixture, run: usize, flags: &str, content: &[u8], placeholders: &str) -> (String, Vec<String>) {
    fixture.write("input", content);
    let (created, _) = expect_exit(0, fixture.command(&format!("run create r{run} {flags} input")).output());
    let (out, _) = expect_exit(0, fixture.command(&format!("--json work r{run} --dry-run -- {placeholders}")).output());
    let values = |line: &str| {
        let command = serde_json::from_str::<serde_json::Value>(line).unwrap()["command"].take();
        serde_json::from_value::<Vec<String>>(command).unwrap().join("|")
    };
    (created, out.lines().map(values).collect())
}

#[test]
fn the_forms_that_spreadsheets_save_give_the_same_items() {
    let fixture = Fixture::empty();
    let utf16: Vec<u8> =
        "\u{feff}file\tsize\r\nä.jpg\t1,5\r\nb\t2\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    let cases: [(&str, &[u8], &str); 15] = [
        ("", "Photos;\nfile;size\nä.jpg;1,5\nb;2\n".as_bytes(), "line 1 is above the header"),
        ("", "Photos\nof last May\n\nfile;size\nä.jpg;1,5\nb;2\n".as_bytes(), "line 2 is above the header"),
        ("", "file,size\nä.jpg,\"1,5\"\nb,2".as_bytes(), "columns: {file} {size}"),
        ("", "\u{feff}File;Size \r\nä.jpg;1,5\r\n\r\n  \r\nb;2\r\n;\r\n".as_bytes(), "2 items"),
        ("", "size|file|\r1,5|ä.jpg|\r2|b|\r".as_bytes(), "columns: {size} {file}\n"),
        ("", "sep=;\nfile;size\nä.jpg;1,5\nb;2\n".as_bytes(), "2 items"),
        ("", "file, size\nä.jpg, \"1,5\"\nb, 2\n".as_bytes(), "2 items"),
        ("", "Photos;\n;\nfile;size\nä.jpg;1,5\nb;2\n".as_bytes(), "line 1 is above the header"),
        ("", "# Date: May 1, 2024\nfile;size\nä.jpg;1,5\nb;2\n".as_bytes(), "line 1 is above the header"),
        ("", ",file,size\n0,ä.jpg,\"1,5\"\n1,b,2\n".as_bytes(), "columns: {1} {file} {size}"),
        ("", "file;size\nä.jpg;1,5\n\u{feff}file;size\nb;2\n".as_bytes(), "repeated 1 time, first on line 3"),
        ("--encoding windows-1252", b"file;size\n\xe4.jpg;1,5\nb;2\n", "2 items"),
        ("", &utf16, "2 items"),
        ("--encoding macintosh", b"file;size\n\x8a.jpg;1,5\nb;2\n", "2 items"),
        ("--header-line 3", "\"by;me\nx;1\nfile;size\nä.jpg;1,5\nb;2\n".as_bytes(), "2 items"),
    ];
    for (run, (flags, content, part)) in cases.into_iter().enumerate() {
        let (created, items) = read(&fixture, run, &format!("{flags} --csv"), content, "{file} {size}");
        assert_eq!(items, ["ä.jpg|1,5", "b|2"], "case {run}");
        assert!(created.contains(part), "case {run}: {created}");
    }
}

#[test]
fn every_kind_of_list_takes_an_encoding() {
    let fixture = Fixture::empty();
    let cases: [(&str, &[u8]); 3] =
        [("--lines", b"P\xf8erov\n"), ("--pool --lines", b"P\xf8erov\n"), ("--jsonl", b"[\"P\xf8erov\"]\n")];
    for (run, (flag, content)) in cases.into_iter().enumerate() {
        let (_, items) = read(&fixture, run, &format!("--encoding windows-1250 {flag}"), content, "{}");
        assert!(items[0].contains("Přerov"), "{items:?}");
    }
}

#[test]
fn a_chosen_reading_has_a_note_that_names_its_flag() {
    let fixture = Fixture::empty();
    let cases: [(&str, &str, &[&str]); 7] = [
        ("Customers,\nname,a\nAnn,x\nBo,y\n", "--header-line 1", &["x", "y"]),
        ("Customers,\nMay 2026,\nname,a\nAnn,x\nBo,y\n", "--header-line 1", &["x", "y"]),
        ("Host list,\na,note\nx,old\ny,\nz,new\n", "--header-line 1", &["x", "y", "z"]),
        ("Example Ltd,,\nTickets,,\nBy ops,,\nMay 2026,,\na,b,c\nx,y,z\n", "--header-line 1", &["x"]),
        ("a\n\"one\ntwo\nthree\"\nshort\n", "--quoting none", &["one\ntwo\nthree", "short"]),
        ("id\ta\n1\t\"if x:\n\ty()\n\treturn 1\"\n", "--quoting none", &["if x:\n\ty()\n\treturn 1"]),
        ("id,a\n1,\"Ann\nFlat 2, Elm Road\nSalem, OR\"\n", "--quoting none", &["Ann\nFlat 2, Elm Road\nSalem, OR"]),
    ];
    for (run, (content, flag, expected)) in cases.into_iter().enumerate() {
        let (created, items) = read(&fixture, run, "--csv", content.as_bytes(), "{a}");
        assert_eq!(items, expected);
        assert!(created.contains(flag), "case {run}: {created}");
    }
}

#[test]
fn values_are_not_changed() {
    let fixture = Fixture::empty();
    let json = r#"{"id": 123456789012345678901234, "a b":"x\n\"", "tags": {"n": [1.10]}}"#;
    let cases: [(&str, &str, &str, &[&str]); 11] = [
        ("--csv", "Our tools\ntool,note\nsaw,\naxe,blunt\n", "{tool}", &["saw", "axe"]),
        ("--quoting none --csv", "a\tb\n1\t\"Up\" is short\n2\t9\"\n", "{b}", &["\"Up\" is short", "9\""]),
        ("--quoting csv --csv", "a\tb\n1\t\"x\n2\ty\"\n", "{b}", &["x\n2\ty"]),
        ("--csv", "a\tb\n1\t\"x\ny\"\n", "{b}", &["x\ny"]),
        ("--csv", "a,b\n1,\"Main Street\nSalem, OR\"\n", "{b}", &["Main Street\nSalem, OR"]),
        ("--csv", "a,Size (px)\n\"x\r\n\"\"y\", 007\n#,\n", "{1} {size_px}", &["x\r\n\"y| 007", "#|"]),
        ("--csv", "name\n\"a,b\"\nc;d\ne\nf\n", "{} {name}", &["a,b|a,b", "c;d|c;d", "e|e", "f|f"]),
        ("--csv", "from;to\nx/a,b.c;5\" d\n", "{from/.} {to} {}", &["a,b|5\" d|\"x/a,b.c\",\"5\"\" d\""]),
        ("--no-header --csv", "a.jpg,1\nb.jpg,2\n", "{2} {1.} {#}", &["1|a|1", "2|b|2"]),
        ("--jsonl", json, "{id} {a_b} {tags}", &["123456789012345678901234|x\n\"|{\"n\": [1.10]}"]),
        ("--jsonl", "\u{feff}[\"a\",1]\r\n\r\n[ \"b\" , true ]\r\n", "{2} {1}", &["1|a", "true|b"]),
    ];
    for (run, (flags, content, placeholders, expected)) in cases.into_iter().enumerate() {
        assert_eq!(read(&fixture, run, flags, content.as_bytes(), placeholders).1, expected);
    }
}

#[test]
fn an_items_fields_are_its_columns_or_its_value() {
    let fixture = Fixture::empty();
    for (run, flags, content, fields) in [
        ("a", "--csv", "a;b\nx,y;1\n", json!([{ "a": "x,y", "b": "1" }])),
        ("b", "--no-header --csv", "x;1\n", json!([["x", "1"]])),
        ("c", "--jsonl", "{\"a\":[1]}\n\"x\"\n", json!([{ "a": [1] }, "x"])),
        ("d", "--lines", "{}\n", json!(null)),
    ] {
        fixture.write("input", content);
        expect_exit(0, fixture.command(&format!("run create {run} {flags} input")).output());
        assert_eq!(fixture.node.json(&format!("work {run} --dry-run --batch 2 -- true"))["fields"], fields);
    }
}

#[test]
fn an_ambiguous_or_damaged_file_is_refused_with_its_cause() {
    let fixture = Fixture::empty();
    let cases: [(&str, &[u8], &str); 34] = [
        ("--csv", b"a\tb\n1\t\"Go.\n2\tNow.\"\n", "--quoting none"),
        ("--csv", b"tool,\nsaw,\naxe,blunt\nfile,\n", "line 1 (\"tool\") or line 3"),
        ("--csv", b"tool name,\nhand saw,blunt\nwood axe,\n", "--header-line"),
        ("--csv", b"tool,\nsaw,\naxe,blunt\nfile,lost\n", "--header-line"),
        ("--csv", b"tool,\nsaw,\n,\naxe,blunt\nfile,\n", "--header-line"),
        ("--csv", b"word\nverb\nword\nnoun\n", "line 3 (\"word\") could be a value"),
        ("--csv", b"a\tb\n1\t\"x\n2\t9\"\n", "line 2 has a quote that joins 2 lines"),
        ("--csv", b"a,b\n1,\"x\n2,y\n3,9\"\n", "--quoting none"),
        ("--csv", b"a\n\"x\ny\n9\"\n", "--quoting none"),
        ("--csv", b"a\tb\n1\t\"Up\" is short\n", "--quoting none"),
        ("--csv", b"", "empty"),
        ("--csv", b"a,b\n,\n", "no rows below its header"),
        ("--csv", b"a,b\r\r\"x\ry\",1\rz,\"2\rw,3\r", "line 5 has a quote that is never closed"),
        ("--csv", b"a,b\n\"x,1\n\"y\",2\n", "line 2 has a quote that does not enclose"),
        ("--csv", b"a,b\r\n\r\n\"x\r\ny\",1\r\nz,2,3\r\n", "line 5 (\"z, 2, 3\") has 3 columns"),
        ("--csv", b"a,b\nx,1\ny\n", "line 3 (\"y\") has 1 column"),
        ("--csv", b"a;b,c\nx;y,z\n", "--separator"),
        ("--csv", b"a.jpg,x\nb.jpg,y\n", "--no-header"),
        ("--csv", b"name\nDoe, Jane\nRoe, Jim\n", "could be a title or the header"),
        ("--csv", b"Report\n\nname\nx\n", "could be a title or the header"),
        ("--csv", b"In,,Out\na,b,c\nx,y,z\n", "no name for column 2"),
        ("--csv", b"a,b\n-,kg\nx,1\ny,2\n", "second header or units"),
        ("--csv", b"a,b\nx,1\nTotal,1\n", "totals"),
        ("--csv", b"a,a\nx,y\n", "two columns named \"a\""),
        ("--csv", b"a,b\nP\xf8erov,1\n", "line 2 is not valid UTF-8"),
        ("--lines", b"P\xf8erov\n", "--encoding, such as windows-1252"),
        ("--csv", b"a,b\n\xc3\xa4,1\n\xe4,2\n", "line 3 is not valid UTF-8"),
        ("--csv", b"a,b\nx\0,1\n", "line 2 has a NUL"),
        ("--csv", b"PK\x03\x04", "workbook"),
        ("--no-header --lines", b"a\n", "--no-header"),
        ("--pool --csv", b"a\nb\n", "--pool"),
        ("--jsonl", b"{\"a\":1}\n{\"a\":\n2}\n", "line 2 is not valid JSON"),
        ("--jsonl", b"[{\"a\":1},{\"a\":2}]\n", "one JSON array"),
        ("--jsonl", b"{\"a\":1,\"a\":2}\n", "\"a\" twice"),
    ];

    for (flags, content, cause) in cases {
        fixture.write("input", content);
        let (_, err) = expect_exit(254, fixture.command(&format!("run create r {flags} input")).output());
        assert!(err.contains(cause), "{cause}: {err}");
    }
    assert_eq!(fixture.node.json("run list")["runs"], json!([]));
}

#[test]
fn columns_stay_text_in_a_script() {
    let fixture = Fixture::empty();
    fixture.write("input", "file,note\n$(touch run) 'a'.jpg,\nb.jpg,\"x\"\"; touch run\ny\"\n");
    expect_exit(0, fixture.command("run create r --csv input").output());
    let script = r#"printf '[%s]' {{}} {file.} {note} "{file}" '{2}'"#;
    let (out, _) = expect_exit(0, fixture.worker("", script).output());
    let second = "x\"; touch run\ny";
    assert_eq!(out, format!("[{{}}][$(touch run) 'a'][][$(touch run) 'a'.jpg][][{{}}][b][{second}][b.jpg][{second}]"));
    let (_, err) = expect_exit(1, {
        fixture.write("input", "note,file\n$(touch run) 'a'.jpg,\nb.jpg,\"x\"\"; touch run\ny\"\n");
        fixture.command("run create r --csv input").output()
    });
    assert!(err.contains("different items"), "the header is part of the input: {err}");
    assert!(!fixture.folder.path().join("run").exists());
}

#[test]
fn an_item_without_a_usable_value_fails_alone() {
    let fixture = Fixture::empty();
    fixture.write("input", "{\"a\":\"ok\"}\n{\"b\":1}\n{\"a\":null}\n{\"a\":\"; touch run\"}\n");
    expect_exit(0, fixture.command("run create r --jsonl input").output());
    let (out, err) = expect_exit(254, fixture.worker("--dry-run", "eval echo {a}").output());
    assert_eq!(out, "sh -c 'eval echo ok' sh\n");
    for part in ["no column {a} in this item", "{a} is null", "{a} has special characters", "3 commands"] {
        assert!(err.contains(part), "{part}: {err}");
    }
}
