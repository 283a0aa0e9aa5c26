//! The longest outage and the recovery times, as text.

use crate::availability::{Availability, Recovery};
use crate::history::seconds;

pub(super) fn longest_outage(availability: &Availability) -> String {
    match availability.longest_outage() {
        Some(outage) => format!(
            "Longest outage: {} without an acknowledged write, from {}",
            seconds(outage.length()),
            seconds(outage.from)
        ),
        None => "Longest outage: not measured, because no write completed".to_owned(),
    }
}

/// A line for each kind of fault, with its longest outage and its longest recovery time.
pub(super) fn recoveries(availability: &Availability) -> Vec<String> {
    let mut sorted: Vec<&Recovery> = availability.recoveries.iter().collect();
    sorted.sort_by(|a, b| a.fault.cmp(&b.fault));

    let line = |kind: &[&Recovery]| {
        let outage = seconds(kind.iter().map(|recovery| recovery.outage).max().unwrap_or(0));
        let time = kind.iter().filter_map(|recovery| recovery.time).max();
        let time = time.map_or_else(|| "not measured".to_owned(), seconds);
        format!("  {}: longest outage {outage}, longest recovery {time}", kind[0].fault)
    };
    sorted.chunk_by(|a, b| a.fault == b.fault).map(line).collect()
}
