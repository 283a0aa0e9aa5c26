//! Finds panics and errors in the nodes' logs.

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Seek, SeekFrom, Write};
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use gossip_testkit::record::finding::Exemption;

/// The number of errors that are kept for each log. Reports group them by kind. The others are only counted.
const KEPT: usize = 500;

/// The start of the line that [`note_damage`] writes.
const DAMAGE_NOTE: &str = "gossip-verify damaged this node's disk:";

/// Records deliberate damage in the log of a stopped node.
///
/// # Errors
/// When the file cannot be written.
pub fn note_damage(path: &Path, what: &str) -> Result<()> {
    let written = File::options().append(true).open(path).and_then(|mut log| writeln!(log, "{DAMAGE_NOTE} {what}"));
    written.with_context(|| format!("writing {}", path.display()))
}

/// The first panics and errors in a log, with line numbers, and their total count.
/// After deliberate damage, errors of the database are expected until a process has opened its store.
///
/// # Errors
/// When the file cannot be read.
pub fn bad_lines(path: &Path) -> Result<(Vec<String>, usize)> {
    let file = File::open(path).with_context(|| format!("opening {}", path.display()))?;
    let mut kept = Vec::new();
    let mut count = 0;
    let mut is_damaged = false;
    for (number, line) in BufReader::new(file).split(b'\n').enumerate() {
        let line = line.with_context(|| format!("reading {}", path.display()))?;
        let line = String::from_utf8_lossy(&line);
        is_damaged = line.contains(DAMAGE_NOTE) || (is_damaged && !line.contains(r#""message":"starting""#));
        let is_expected = Exemption::DamagedDatabase.applies_if(is_damaged && line.contains(r#""target":"sled"#));
        if is_bad(&line) && !is_expected {
            count += 1;
            if kept.len() < KEPT {
                kept.push(format!("{}: {}", number + 1, line.trim_end()));
            }
        }
    }
    Ok((kept, count))
}

/// Whether a line after byte `from` contains all of `words`.
///
/// # Errors
/// When the file cannot be read.
pub fn says(path: &Path, from: u64, words: &[&str]) -> Result<bool> {
    let mut file = File::open(path).with_context(|| format!("opening {}", path.display()))?;
    let mut bytes = Vec::new();
    file.seek(SeekFrom::Start(from)).with_context(|| format!("reading {}", path.display()))?;
    file.read_to_end(&mut bytes).with_context(|| format!("reading {}", path.display()))?;
    Ok(String::from_utf8_lossy(&bytes).lines().any(|line| words.iter().all(|word| line.contains(word))))
}

/// The last panic or error after byte `from` of a log, or else its last line.
pub fn last_message(path: &Path, from: u64) -> Option<String> {
    let mut file = File::open(path).ok()?;
    let mut bytes = Vec::new();
    file.seek(SeekFrom::Start(from)).ok()?;
    file.read_to_end(&mut bytes).ok()?;
    let text = String::from_utf8_lossy(&bytes);
    let lines = || text.lines().filter(|line| !line.trim().is_empty() && !line.starts_with("note: run with"));
    let message = lines().rfind(|line| is_bad(line)).or_else(|| lines().next_back())?;
    // A panic's message is on the next line.
    let reason = if message.ends_with(':') { lines().skip_while(|line| *line != message).nth(1) } else { None };
    Some([Some(message), reason].into_iter().flatten().collect::<Vec<_>>().join(" "))
}

/// A panic's first line, or an event of level ERROR as text (`TIME ERROR target: message`) or as JSON.
fn is_bad(line: &str) -> bool {
    if line.contains("panicked at ") || line.contains("\"level\":\"ERROR\"") {
        return true;
    }
    line.split_whitespace().take(2).any(|word| word == "ERROR")
}

/// The lines of a JSON log, with their nanoseconds since `origin`.
/// A line without a timestamp gets that of the previous line.
///
/// # Errors
/// When the file cannot be read.
pub fn timed_lines(path: &Path, origin: SystemTime) -> Result<Vec<(i64, String)>> {
    let file = File::open(path).with_context(|| format!("opening {}", path.display()))?;
    let zero = origin.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos() as i64;
    let mut lines = Vec::new();
    let mut at = 0;
    for line in BufReader::new(file).split(b'\n') {
        let line = String::from_utf8_lossy(&line.with_context(|| format!("reading {}", path.display()))?).into_owned();
        if let Some(nanos) = timestamp(&line) {
            at = (nanos - zero).max(at);
        }
        lines.push((at, line));
    }
    Ok(lines)
}

/// Nanoseconds since the Unix epoch, parsed from `"timestamp":"2026-11-24T02:29:46.270460Z"`.
fn timestamp(line: &str) -> Option<i64> {
    let text = line.split_once("\"timestamp\":\"")?.1.split_once('Z')?.0;
    let (date, time) = text.split_once('T')?;
    let mut date = date.splitn(3, '-').map(|part| part.parse::<i64>().ok());
    let year = date.next()??;
    let month = date.next()??;
    let day = date.next()??;
    let mut time = time.splitn(3, ':');
    let (hours, minutes): (i64, i64) = (time.next()?.parse().ok()?, time.next()?.parse().ok()?);
    let seconds: f64 = time.next()?.parse().ok()?;
    // Howard Hinnant's `days_from_civil` algorithm.
    let year = if month <= 2 { year - 1 } else { year };
    let era = year.div_euclid(400);
    let of_era = year.rem_euclid(400);
    let of_year = (153 * ((month + 9) % 12) + 2) / 5 + day - 1;
    let days = era * 146_097 + of_era * 365 + of_era / 4 - of_era / 100 + of_year - 719_468;
    Some((days * 86_400 + hours * 3600 + minutes * 60) * 1_000_000_000 + (seconds * 1e9) as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn panics_and_error_events_are_found_in_both_formats() {
        for line in [
            "thread 'main' panicked at src/main.rs:1:1:",
            "2026-11-23T10:00:00.1Z ERROR gossip_worker::store: checksum mismatch",
            r#"{"timestamp":"2026-11-23T10:00:00Z","level":"ERROR","fields":{}}"#,
        ] {
            assert!(is_bad(line), "{line}");
        }
        for line in [
            "2026-11-23T10:00:00.1Z  WARN gossip_worker::peer: link to n2: connection ERROR",
            "2026-11-23T10:00:00.1Z  INFO gossip_worker: an ERROR in words",
            "",
        ] {
            assert!(!is_bad(line), "{line}");
        }
    }

    #[test]
    fn log_times_are_converted_to_the_clock_of_the_history() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("n1.log");
        std::fs::write(&path, "{\"timestamp\":\"2026-11-23T10:15:31.250000Z\"}\nplain\n").unwrap();
        let origin = UNIX_EPOCH + std::time::Duration::from_secs(1_795_428_930);
        let lines = timed_lines(&path, origin).unwrap();
        assert_eq!(lines.iter().map(|(at, _)| at / 1_000_000).collect::<Vec<_>>(), [1250, 1250]);
    }

    #[test]
    fn a_search_ignores_text_before_the_offset() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("n1.log");
        std::fs::write(&path, "clock control\nrate 2\n").unwrap();
        assert!(says(&path, 0, &["clock control"]).unwrap());
        assert!(!says(&path, 14, &["clock control"]).unwrap());
        assert!(!says(&path, 0, &["clock control", "rate 2"]).unwrap(), "not in one line");
        assert!(!says(&path, 99, &["clock control"]).unwrap(), "an offset past the end");
        assert!(says(&folder.path().join("n2.log"), 0, &[""]).is_err());
    }

    #[test]
    fn the_last_error_is_preferred_to_the_lines_around_it() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("n1.log");
        let message = |text: &str, from| {
            std::fs::write(&path, text).unwrap();
            last_message(&path, from)
        };
        assert_eq!(
            message("starts\ngossip-worker: the disk is full\n\n", 0).unwrap(),
            "gossip-worker: the disk is full"
        );
        let panic = "thread 'main' panicked at a.rs:1:1:\nno room\nnote: run with `RUST_BACKTRACE=1`\n";
        assert_eq!(message(panic, 0).unwrap(), "thread 'main' panicked at a.rs:1:1: no room");
        assert_eq!(message("of another life\n", 16), None);
    }

    #[test]
    fn database_errors_are_expected_only_between_deliberate_damage_and_the_next_start() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("n1.log");
        let database = r#"{"level":"ERROR","target":"sled::pagecache"}"#;
        let other = r#"{"level":"ERROR","target":"gossip_worker"}"#;
        let starting = r#"{"level":"INFO","message":"starting"}"#;
        std::fs::write(&path, format!("{database}\n")).unwrap();
        note_damage(&path, "a bit flipped").unwrap();
        let mut log = File::options().append(true).open(&path).unwrap();
        writeln!(log, "{database}\n{other}\n{starting}\n{database}").unwrap();
        let expected = [format!("1: {database}"), format!("4: {other}"), format!("6: {database}")];
        assert_eq!(bad_lines(&path).unwrap().0, expected);
    }

    #[test]
    fn many_bad_lines_are_counted_and_not_all_kept() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("n1.log");
        std::fs::write(&path, "x ok\n".to_owned() + &"t ERROR a: b\n".repeat(KEPT + 4)).unwrap();
        let (kept, count) = bad_lines(&path).unwrap();
        assert_eq!((kept.len(), count), (KEPT, KEPT + 4));
        assert_eq!(kept[0], "2: t ERROR a: b");
    }
}
