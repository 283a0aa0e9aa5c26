//! Parses the names of workloads and nemeses.

use gossip_testkit::schedule::Nemesis;
use gossip_testkit::workload::Kind;

/// The workload with this name.
///
/// # Errors
/// The name is unknown. The message lists the valid names and the closest match.
pub fn workload(name: &str) -> Result<Kind, String> {
    Kind::named(name).ok_or_else(|| unknown("--workload", name, Kind::ALL.iter().map(|k| k.name())))
}

/// The nemesis with this name.
///
/// # Errors
/// The name is unknown. The message lists the valid names and the closest match.
pub fn nemesis(name: &str) -> Result<Nemesis, String> {
    Nemesis::named(name).ok_or_else(|| unknown("--nemesis", name, Nemesis::names()))
}

/// Parses a comma-separated list of nemeses, which then alternate.
///
/// # Errors
/// Same as [`nemesis`].
pub fn nemeses(names: &str) -> Result<Nemesis, String> {
    Ok(Nemesis::turns(&names.split(',').map(nemesis).collect::<Result<Vec<_>, _>>()?))
}

fn unknown<'a>(option: &str, name: &str, valid: impl Iterator<Item = &'a str>) -> String {
    let valid: Vec<&str> = valid.collect();
    // A name that contains every typed word is a better guess than one with a similar spelling.
    let similarity = |valid: &str| {
        let has_all_words = name.split('-').all(|word| valid.split('-').any(|other| other == word));
        strsim::normalized_damerau_levenshtein(name, valid) + f64::from(u8::from(has_all_words))
    };
    let near = valid.iter().map(|v| (similarity(v), v)).max_by(|a, b| a.0.total_cmp(&b.0));
    let hint = match near {
        Some((score, near)) if score >= 0.5 => format!(" Did you mean {near}?"),
        _ => String::new(),
    };
    format!("{option} {name}: no such name.{hint}\n  valid: {}", valid.join(", "))
}
