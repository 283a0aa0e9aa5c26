//! Text with base64, hex, escape sequences or UTF-16 in it.

#![no_main]

use std::cell::RefCell;
use std::sync::LazyLock;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use gossip_fuzz::zlib;
use gossip_scan::engine::{Engine, Scanner};
use gossip_scan::fuzz::decoded_hits;
use gossip_scan::rules::Rules;

gossip_fuzz::target!();

const TEXT: &str = "name = marker_0123456789abcdef and more words";

/// One rule, so that the time goes to decoding and to mapping the hits back.
static ENGINE: LazyLock<Engine> = LazyLock::new(|| {
    let rules = "[[rules]]\nid = 'marker'\nregex = 'marker_[0-9a-f]{16}'\nkeywords = ['marker_']";
    Engine::new(Rules::parse("rules.toml", rules).expect("a valid rule"), true).expect("a valid rule")
});

thread_local! {
    static SCANNER: RefCell<Scanner<'static>> = RefCell::new(ENGINE.scanner());
}

fn run(input: &[u8]) -> bool {
    SCANNER.with_borrow_mut(|scanner| decoded_hits(scanner, input)).is_ok_and(|hits| hits > 0)
}

fn seeds() -> Vec<Vec<u8>> {
    let base64 = BASE64_STANDARD.encode(TEXT);
    let wrapped = BASE64_STANDARD.encode(TEXT.repeat(3));
    let texts = [
        format!("first\nkey: {base64}\nlast"),
        format!("{}\r\n{}\r\n{}", &wrapped[..76], &wrapped[76..152], &wrapped[152..]),
        BASE64_STANDARD.encode(&base64),
        BASE64_STANDARD.encode(zlib(TEXT.as_bytes())),
        TEXT.bytes().map(|byte| format!("{byte:02x}")).collect(),
        TEXT.replace('_', "%5F"),
        TEXT.replace('_', r"\u005f") + r"\n\x41\ud83d\ude00 &amp; &#95; =3D é",
    ];
    let wide = [vec![1; 600], TEXT.encode_utf16().flat_map(u16::to_le_bytes).collect()].concat();
    texts.map(Vec::from).into_iter().chain([wide]).collect()
}
