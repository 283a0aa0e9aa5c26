//! The longest outage and the recovery times, as text.

use crate::availability::{Availability, Recovery};
use crate::history::seconds;

/// The number of recovery times in one line.
const PER_LINE: usize = 16;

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

/// For each kind of fault, its longest outage and the recovery times that were measured.
pub(super) fn recoveries(availability: &Availability) -> Vec<String> {
    let mut sorted: Vec<&Recovery> = availability.recoveries.iter().collect();
    sorted.sort_by(|a, b| a.fault.cmp(&b.fault));
    let mut lines = Vec::new();
    for kind in sorted.chunk_by(|a, b| a.fault == b.fault) {
        let outage = kind.iter().map(|recovery| recovery.outage).max().unwrap_or(0);
        let mut label = format!("{:<15}{:>5.1} s", kind[0].fault, outage as f64 / 1e9);
        let measured = kind.iter().filter_map(|recovery| recovery.time);
        let mut times: Vec<String> = measured.map(|ns| format!("{:.1}", ns as f64 / 1e9)).collect();
        if times.len() < kind.len() {
            times.push(format!("(measured for {} of {})", times.len(), kind.len()));
        }
        for some in times.chunks(PER_LINE) {
            lines.push(format!("{:<25}{}", std::mem::take(&mut label), some.join(" ")));
        }
    }
    if !lines.is_empty() {
        let heading = "Seconds from each fault's end until its nodes were seen to serve";
        lines.insert(0, format!("{:<14}{:>8}   {heading}", "Fault", "Outage"));
    }
    lines
}
