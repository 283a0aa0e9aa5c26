//! `gossip-scan rules`: lists the rules, and tests each on its examples.

use std::io::Write;
use std::process::ExitCode;

use super::RulesArgs;
use crate::engine::Engine;
use crate::report::display::plain;

pub(crate) fn run(args: &RulesArgs) -> anyhow::Result<ExitCode> {
    let (rules, _) = args.read(None)?;
    let engine = Engine::new(rules, true)?;
    let mut scanner = engine.scanner();
    let mut out = std::io::stdout().lock();
    let mut count = 0;
    let mut texts = 0;
    let mut wrong = 0;
    for (number, rule) in engine.rules().iter().enumerate() {
        writeln!(out, "{:<36} {}", plain(&rule.id), plain(&rule.description))?;
        let examples = rule.examples.iter().map(|text| (text, true, "does not match its example"));
        let near_misses = rule.near_misses.iter().map(|text| (text, false, "matches a near miss"));
        for (text, expected, message) in examples.chain(near_misses) {
            texts += 1;
            if scanner.finds(number, text) != expected {
                wrong += 1;
                writeln!(out, "  WRONG: {message}: {}", plain(text))?;
            }
        }
        count += 1;
    }
    writeln!(out, "{count} rules, {texts} examples and near misses tested, {wrong} failed")?;
    Ok(ExitCode::from(u8::from(wrong > 0)))
}
