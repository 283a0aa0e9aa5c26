//! `gossipctl todo`: filters a list of keys down to those that the shard still needs.

use std::io::{self, BufRead, BufWriter, Write};
use std::ops::{Bound, RangeBounds};

use gossip_ctl::failure::Failure;
use gossip_ctl::parse;

use super::environment::{CURSOR, END, START};

/// Prints the lines of `input` that the current shard (from the environment) has yet to process,
/// sorted and deduplicated.
pub(in super::super) fn todo(input: impl BufRead, out: &mut dyn Write) -> Result<(), Failure> {
    let [start, end, cursor] = [START, END, CURSOR].map(key);
    let mut out = BufWriter::new(out);
    for line in needed(input, &start?, &end?, &cursor?)? {
        out.write_all(&line)?;
        out.write_all(b"\n")?;
    }
    Ok(out.flush()?)
}

fn key(name: &str) -> Result<Vec<u8>, Failure> {
    let wrong = |why: String| {
        Failure::Usage(format!("{name}: {why}; `gossipctl todo` is for commands that `gossipctl work` starts"))
    };
    let digits = std::env::var(name).map_err(|error| wrong(error.to_string()))?;
    parse::hexadecimal(&digits).map_err(wrong)
}

fn needed(mut input: impl BufRead, start: &[u8], end: &[u8], cursor: &[u8]) -> io::Result<Vec<Vec<u8>>> {
    let from = if cursor.is_empty() { Bound::Included(start) } else { Bound::Excluded(cursor) };
    let range = (from, if end.is_empty() { Bound::Unbounded } else { Bound::Excluded(end) });
    let mut lines = Vec::new();
    let mut line = Vec::new();
    while input.read_until(b'\n', &mut line)? > 0 {
        let key = line.strip_suffix(b"\n").unwrap_or(&line);
        // Skip empty lines, because a key cannot be empty.
        if !key.is_empty() && RangeBounds::<[u8]>::contains(&range, key) {
            lines.push(key.to_vec());
        }
        line.clear();
    }
    lines.sort_unstable();
    lines.dedup();
    Ok(lines)
}

#[cfg(test)]
mod tests {
    fn needed(text: &str, [start, end, cursor]: [&str; 3]) -> String {
        let lines = super::needed(text.as_bytes(), start.as_bytes(), end.as_bytes(), cursor.as_bytes()).unwrap();
        lines.iter().map(|line| String::from_utf8_lossy(line)).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn prints_sorted_keys_in_the_range_after_the_cursor() {
        let all = "m\nb\nB\nä\n10\n9\n\nb\na b";
        assert_eq!(needed(all, ["", "", ""]), "10 9 B a b b m ä");
        assert_eq!(needed(all, ["b", "", ""]), "b m ä", "the start belongs to the shard");
        assert_eq!(needed(all, ["", "m", ""]), "10 9 B a b b", "the end does not");
        assert_eq!(needed(all, ["b", "", "b"]), "m ä", "nor does what is processed");
    }
}
