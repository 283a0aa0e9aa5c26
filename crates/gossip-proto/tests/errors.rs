//! Generates the protobuf enum, the client's `Reason` and the manual's table from `REASONS`.
//!
//! These tests fail if a generated part is out of date. `UPDATE_ERRORS=1 cargo test -p gossip-proto` rewrites it.

use std::path::{Path, PathBuf};

use gossip_proto::errors::{Again, DOMAIN, REASONS, Reason};
use gossip_proto::v1::ErrorReason;
use tonic::Code;

const MANUAL: &str = "../../docs/reference/errors.md";

fn path(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(file)
}

fn read(file: &str) -> String {
    std::fs::read_to_string(path(file)).unwrap_or_else(|e| panic!("{file}: {e}"))
}

/// Checks or rewrites the lines between a file's two markers.
fn generate(file: &str, wanted: &str) {
    let text = read(file);
    let find = |marker: &str| text.find(marker).unwrap_or_else(|| panic!("{file} lacks the marker {marker:?}"));
    let marker = find("Generated from gossip-proto/src/errors.rs");
    let start = marker + text[marker..].find('\n').expect("a line after the marker") + 1;
    let end = text[..find("End of generated reasons")].rfind('\n').expect("a line before the marker") + 1;
    if text[start..end] != *wanted {
        let update = std::env::var_os("UPDATE_ERRORS").is_some();
        assert!(update, "{file} is out of date: run UPDATE_ERRORS=1 cargo test -p gossip-proto");
        std::fs::write(path(file), [&text[..start], wanted, &text[end..]].concat()).expect("a writable checkout");
    }
}

/// The status as gRPC's documentation spells it.
fn status(code: Code) -> String {
    let mut name = String::new();
    for letter in format!("{code:?}").chars() {
        if letter.is_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    name
}

/// A row's advice, followed by a sentence for each column that differs from the default.
fn description(row: &Reason) -> String {
    let definite = match row.definite {
        Some(true) => "",
        Some(false) => " Indefinite.",
        None => " May be indefinite.",
    };
    let lost = if row.lease_lost { " Lease lost." } else { "" };
    let again = match row.again {
        Again::No => "",
        Again::AtLeader => " Retry at the leader.",
        Again::Elsewhere => " Retry at another node.",
        Again::Later => " Retry later.",
    };
    format!("{}{}.{definite}{lost}{again}", row.advice[..1].to_uppercase(), &row.advice[1..])
}

#[test]
fn the_manual_lists_every_reason() {
    let line = |row: &Reason| format!("| `{}` | `{}` | {} |\n", row.name, status(row.code), description(row));
    let rows: String = REASONS.iter().map(line).collect();
    generate(MANUAL, &format!("\n| reason | gRPC status | meaning and remedy |\n|---|---|---|\n{rows}\n"));

    let manual = read(MANUAL);
    assert!(manual.contains(&format!("`domain` `{DOMAIN}`")));
    let metadata = manual.lines().skip_while(|line| !line.starts_with("| metadata |"));
    let cells = metadata.map_while(|line| line.split('|').nth(2));
    let names: Vec<&str> = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect();
    assert!(!names.is_empty(), "the table of metadata was not found");
    for name in names {
        assert!(REASONS.iter().any(|row| row.name == name), "the table of metadata names `{name}`");
    }
}

#[test]
fn the_contract_lists_every_reason_and_keeps_its_numbers() {
    for existing in (1..).map_while(|number| ErrorReason::try_from(number).ok()) {
        let row = REASONS.get(existing as usize - 1).map(|row| row.name);
        assert_eq!(row, Some(existing.as_str_name()), "add reasons at the end of the table, and never remove one");
    }
    let value = |(row, number): (&Reason, u32)| {
        format!("  // {}: {}\n  {} = {number};\n", status(row.code), description(row), row.name)
    };
    let values: String = REASONS.iter().zip(1..).map(value).collect();
    generate("proto/gossip/v1/errors.proto", &format!("\n{values}\n"));
}

#[test]
fn the_client_has_a_variant_for_every_reason() {
    let variant = |row: &Reason| {
        let name: String = row.name.split('_').map(|word| word[..1].to_owned() + &word[1..].to_lowercase()).collect();
        format!("    /// {}\n    {name} = {:?},\n", description(row), row.name)
    };
    generate("../gossip-client/src/reason.rs", &REASONS.iter().map(variant).collect::<String>());
}
