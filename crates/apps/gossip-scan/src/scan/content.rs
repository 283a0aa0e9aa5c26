//! Scans the content of one file, including the files packed inside it.

use super::Scan;
use crate::archive;
use crate::decode;
use crate::engine::{Hit, Scanner, Scratch};
use crate::item::{Found, Item, REDACTED, Text, secret_check};
use crate::rules::FileContext;
use crate::source::{Stream, reason};
use crate::text::{self, Part, Parts};
use std::io::{self, Read};
use std::sync::atomic::Ordering;

/// The maximum number of bytes of context before a secret.
const MAX_CONTEXT: usize = 60;

impl Scan<'_> {
    /// Adds a file's findings to its item. The path in `place` is replaced by the item's key.
    pub(super) fn file(&self, scratch: &mut Scratch, place: FileContext<'_>, mut stream: Stream, item: &mut Item) {
        let outer = text::readable(&item.key.0).into_owned();
        let mut scanner = self.engine.scanner_with(std::mem::take(scratch));
        let mut visit = |member: &str, content: &mut dyn Read| {
            let path = if member.is_empty() { outer.clone() } else { format!("{outer}!{member}") };
            let place = FileContext { path: &path, ..place };
            if !member.is_empty() && self.engine.rules().allow(place) {
                return Ok(());
            }
            let member = Some(member).filter(|member| !member.is_empty());
            self.text(&mut scanner, place, member, Parts::new(content, stream.size)?, item)
        };
        let outcome = archive::open(&mut stream.reader, stream.size, self.archive_depth, &mut visit);
        item.skipped = outcome.err().map(|error| reason(&error));
        *scratch = scanner.into_scratch();
    }

    fn text(
        &self,
        scanner: &mut Scanner<'_>,
        place: FileContext<'_>,
        member: Option<&str>,
        mut parts: Parts<&mut dyn Read>,
        item: &mut Item,
    ) -> io::Result<()> {
        let mut first = true;
        while let Some(part) = parts.next_part()?.filter(|part| !part.text.is_empty()) {
            let mut hits = if std::mem::take(&mut first) { scanner.scan_path(place) } else { Vec::new() };
            // Sparse files consist mostly of zeros.
            if part.raw.iter().any(|byte| *byte != 0) {
                hits.append(&mut scanner.scan(place, &part));
                let decoded = decode::scan(scanner, place, &part, &mut hits);
                scanner.add_decoded(&mut hits, decoded);
                self.engine.drop_after_marks(part.text, &mut hits);
            }
            hits.sort_by_key(|hit| hit.start);
            let mut contexts = if self.keep_context { contexts(&part, &hits) } else { Vec::new() }.into_iter();
            item.found.extend(hits.into_iter().map(|hit| self.found(hit, member, contexts.next())));
            self.count_bytes(item, part.own.len());
        }
        Ok(())
    }

    /// Records scanned bytes, and applies the rate limit.
    pub(super) fn count_bytes(&self, item: &mut Item, bytes: usize) {
        item.bytes += bytes as u64;
        self.progress.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        if let Some(limit) = self.limit {
            limit.wait(bytes);
        }
    }

    fn found(&self, hit: Hit, member: Option<&str>, context: Option<Box<str>>) -> Found {
        Found {
            rule: self.engine.rules().as_slice()[hit.rule].id.clone(),
            start_line: hit.start_line,
            end_line: hit.end_line,
            start_column: hit.start_column,
            end_column: hit.end_column,
            entropy: hit.entropy,
            secret: self.key.id(&hit.secret),
            check: Some(secret_check(&hit.secret, hit.entropy)),
            evidence: hit.evidence,
            name: hit.name,
            copy: 0,
            member: member.map(Into::into),
            commit: None,
            context,
            text: self.keep_text.then(|| Box::new(Text { secret: hit.secret, matched: hit.matched })),
        }
    }
}

/// For each hit, the text that precedes its secret on the same line. It never includes another hit.
fn contexts(part: &Part<'_>, hits: &[Hit]) -> Vec<Box<str>> {
    let mut covered = part.own.start;
    let context = |(index, hit): (usize, &Hit)| {
        let offset = hit.matched.find(&hit.secret).filter(|_| !hit.is_decoded).unwrap_or(0);
        let next = hits.get(index + 1).map_or(usize::MAX, |next| next.start);
        let end = (hit.start + offset).min(next).min(part.text.len());
        let start = end.saturating_sub(MAX_CONTEXT).max(covered).min(end);
        covered = covered.max(hit.end);
        let before = String::from_utf8_lossy(&part.text.as_bytes()[start..end]);
        let mut line =
            before.rsplit(|character: char| character.is_control() && character != '\t').next().unwrap_or_default();
        if end - start == MAX_CONTEXT && line.len() == before.len() {
            // The first word was cut, and may be the end of a value.
            line = line.trim_start_matches(|character: char| !is_separator(character));
        }
        let line = line.trim_start();
        mask_values(&if hit.secret.is_empty() { line.to_owned() } else { line.replace(&hit.secret, REDACTED) }).into()
    };
    hits.iter().enumerate().map(context).collect()
}

fn is_separator(character: char) -> bool {
    character.is_whitespace() || "=:,;\"'`()[]{}<>&?".contains(character)
}

/// Masks every word that could be a secret which no rule detected. It keeps names, options, and the command or keyword that
/// starts the line.
fn mask_values(line: &str) -> String {
    let mut masked = String::new();
    let mut is_value = false;
    let mut end = 0;
    for piece in line.split_inclusive(is_separator) {
        let word = piece.trim_end_matches(is_separator);
        let after = line[end + word.len()..].trim_start_matches([' ', '"', '\'', ']']);
        let is_name = after.starts_with(['=', ':', '(', '[', '>']) || (end == 0 && piece.ends_with(' '));
        let is_option = word.starts_with("--") || (word.starts_with('-') && word.len() == 2);
        let has_digit = word.len() >= 6 && word.contains(|character: char| character.is_ascii_digit());
        let is_kept = word.is_empty() || ((is_name || is_option) && !is_value && !has_digit);
        masked.push_str(if is_kept { word } else { "…" });
        masked.push_str(&piece[word.len()..]);
        is_value = piece.ends_with(['=', ':']) || (is_value && !piece.ends_with([',', ';', '&']));
        end += piece.len();
    }
    masked
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_and_options_stay_readable() {
        for (line, expected) in [
            ("export DB_PASSWORD=", "export DB_PASSWORD="),
            ("{\"user\": \"sunshine\", \"key\": \"", "{\"user\": \"…\", \"key\": \""),
            ("mysql -uroot -psunshine; mysql --user app -p", "mysql … …; … --user … -p"),
            ("sunshine,sunshine\tsunshine,", "…,…\t…,"),
            ("login('sunshine', '", "login('…', '"),
        ] {
            assert_eq!(mask_values(line), expected);
        }
    }
}
