//! EDN values and histories.

#![no_main]

use gossip_check::history::{Value, calls, read_str, write};

gossip_fuzz::target!();

fn run(input: &[u8]) -> bool {
    let text = String::from_utf8_lossy(input);
    let is_value = text.parse::<Value>().map(|value| value.to_string()).is_ok();
    let is_history = read_str(&text).is_ok_and(|ops| {
        _ = write(Vec::new(), &ops);
        calls(&ops).is_ok()
    });
    is_value || is_history
}

fn seeds() -> Vec<Vec<u8>> {
    let seeds = [
        r#"{:valid? true, :rate 3/4, :big 12N, :small -1.5e3, "k\n\u00e9" (nil \a sym), :set #{1 [2]}}"#,
        r#"[#jepsen.history.Op{:index 1} #inst "2024-01-01" #_ skipped ##Inf 0x1f :a/b]"#,
        include_str!("../../../../../histories/good/a-whole-life.edn"),
    ];
    seeds.map(Vec::from).into()
}
