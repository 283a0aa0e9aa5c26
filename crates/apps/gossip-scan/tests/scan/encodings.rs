//! Encoded secrets are found once, on the line where they start.

use crate::sandbox::{Sandbox, token};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

fn escape(text: &str, escape: impl Fn(u8) -> String) -> String {
    text.bytes().map(escape).collect()
}

/// The file and line of each finding, after scanning a folder with one file for each text.
fn scan(texts: &[String]) -> Vec<(usize, u64)> {
    let sandbox = Sandbox::new();
    texts.iter().enumerate().for_each(|(index, text)| sandbox.write(&format!("src/{index:04}"), text));
    let findings = sandbox.scan("src", "--format jsonl --show-secrets").json_lines();
    assert!(findings.iter().all(|found| found["Secret"] == token(1)), "{findings:?}");
    let index = |found: &serde_json::Value| found["File"].as_str()?.parse().ok();
    findings
        .iter()
        .map(|found| (index(found).expect("a number"), found["StartLine"].as_u64().expect("a line")))
        .collect()
}

#[test]
fn each_encoding_is_decoded() {
    let secret = token(1);
    let base64 = |bytes: &[u8]| BASE64_STANDARD.encode(bytes);
    let utf16: Vec<u8> = format!("$key = '{secret}'").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let texts = [
        base64(format!("owner = Jürgen, {secret}").as_bytes()),
        base64(format!("пароль 密码 {secret}").as_bytes()),
        base64(&[b"Schl\xfcssel: ", secret.as_bytes()].concat()),
        base64(&utf16),
        base64(format!("key: {secret}").as_bytes()).replace('=', ""),
        base64(base64(secret.as_bytes()).as_bytes()),
        format!("?state={}", base64(format!("a?>>> {secret}").as_bytes()).replace('+', "%2B").replace('=', "%3D")),
        escape(&secret, |byte| format!("{byte:02x}")),
        format!("0x{}", escape(&secret, |byte| format!("{byte:02X}"))),
        format!("'\\x{}'", escape(&secret, |byte| format!("{byte:02x}"))),
        escape(&secret, |byte| format!("%{byte:02X}")),
        escape(&secret, |byte| format!("\\x{byte:02x}")),
        escape(&secret, |byte| format!("\\u{byte:04x}")),
        secret.replace('_', "\\u{5f}"),
        format!("next=login%3Ftoken%3D{secret}%26user"),
        format!("twice=token%253D{secret}"),
        format!("\"first line\\n{secret}\""),
        // Found without decoding, and not reported again after decoding.
        format!("{secret}%20and\\u0020more"),
        format!("\"{secret}\\nmore\" {}", base64(b"some harmless text")),
    ];
    let texts = texts.map(|text| format!("first line\n{text}\n"));
    assert_eq!(scan(&texts), (0..texts.len()).map(|index| (index, 2)).collect::<Vec<_>>());
    assert_eq!(scan(&[format!("\"a\\n{secret}\\nb\" # gitleaks:allow")]), []);
}

#[test]
fn encoded_text_is_decoded_directly_next_to_other_words() {
    let line = format!("{} ", token(1));
    let encodings = [BASE64_STANDARD.encode(&line), escape(&line, |byte| format!("{byte:02x}"))];
    let mut texts = Vec::new();
    for template in [
        "data:text/plain;base64,¤",
        "version2.¤",
        "arguments[¤]",
        "https://a.io/¤",
        "GET /cb/¤/confirm",
        "id_¤",
        "a-b-¤",
    ] {
        for encoded in &encodings {
            texts.extend((0..8).map(|indent| " ".repeat(indent) + &template.replace('¤', encoded)));
        }
    }
    assert_eq!(scan(&texts), (0..texts.len()).map(|index| (index, 1)).collect::<Vec<_>>());
}

#[test]
fn wrapped_base64_is_decoded_wherever_the_lines_break() {
    let mut texts = Vec::new();
    let mut expected = Vec::new();
    for (width, line_break) in [(76, "\n"), (64, "\r\n"), (70, "\n    "), (64, "\\n")] {
        for offset in 0..120 {
            let encoded = BASE64_STANDARD.encode(format!("{} {} and more", "x".repeat(offset), token(1)));
            let lines: Vec<_> = encoded.as_bytes().chunks(width).map(String::from_utf8_lossy).collect();
            expected.push((texts.len(), if line_break == "\\n" { 1 } else { 1 + (offset + 1) * 4 / 3 / width }));
            texts.push(format!("data: {}\nend\n", lines.join(line_break)));
        }
    }
    let found = scan(&texts);
    assert_eq!(Vec::from_iter(found.iter().map(|(index, _)| *index)), Vec::from_iter(0..texts.len()));
    assert!(found.iter().zip(expected).all(|((_, line), (_, expected))| line.abs_diff(expected as u64) <= 1));
    // Lines of equal width can also be separate values.
    let line = BASE64_STANDARD.encode(format!("key {}", token(1)));
    assert_eq!(scan(&[format!("{line}\n{line}\n{line}\n")]), [(0, 1), (0, 2), (0, 3)]);
}

#[test]
fn random_mixes_of_encodings_are_scanned_without_failure() {
    let noise = ["%", "%2", "%25", "\\", "\\u{", "\\u00", "\\n", "\n", "\r\n", "=", "é", "密", " ", "\0", "a\0b\0"];
    let mut random = ChaCha8Rng::seed_from_u64(7);
    let sandbox = Sandbox::new();
    for index in 0..400 {
        let mut text = token(1);
        for _ in 0..random.random_range(1..8) {
            let characters: Vec<char> = text.chars().collect();
            let (head, tail) = characters.split_at(random.random_range(0..=characters.len()));
            let head = String::from_iter(head);
            let tail = String::from_iter(tail);
            text = match random.random_range(0..7) {
                0 => BASE64_STANDARD.encode(&text),
                1 => escape(&head, |byte| format!("%{byte:02X}")) + &tail,
                2 => escape(&text, |byte| format!("{byte:02x}")),
                3 => characters.chunks(40).map(|line| String::from_iter(line) + "\n").collect(),
                4 => format!("{text} {text}"),
                _ => head + noise[random.random_range(0..noise.len())] + &tail,
            };
        }
        sandbox.write(&format!("src/{index}"), format!("{text}\n\n {}", token(2)));
    }
    let outcome = sandbox.scan("src", "--format html --show-secrets");
    assert_eq!(outcome.code, 1, "{}", outcome.stderr);
    assert_eq!(outcome.stdout.matches(&token(2)).count(), 400);
}
