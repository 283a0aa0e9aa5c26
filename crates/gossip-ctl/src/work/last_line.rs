//! The last thing that a command said.

/// Longer lines are truncated, because a line may never end.
const LONGEST: usize = 16 * 1024;

/// Takes text in pieces and keeps its last line that has something to read.
#[derive(Debug, Default)]
pub(super) struct LastLine {
    last: String,
    line: Vec<u8>,
}

impl LastLine {
    pub(super) fn take(&mut self, piece: &[u8]) {
        // A progress bar goes back to the start of its line.
        for (at, part) in piece.split(|byte| matches!(byte, b'\n' | b'\r')).enumerate() {
            if at > 0 {
                self.end_line();
            }
            let room = LONGEST - self.line.len();
            self.line.extend_from_slice(&part[..part.len().min(room)]);
        }
    }

    /// As plain text, without colours and other control sequences. Empty if nothing was said.
    pub(super) fn finish(mut self) -> String {
        self.end_line();
        self.last
    }

    fn end_line(&mut self) {
        let line = String::from_utf8_lossy(&self.line);
        let plain = anstream::adapter::strip_str(&line).to_string();
        let plain: String = plain.chars().filter(|c| !c.is_control() || *c == '\t').collect();
        if !plain.trim().is_empty() {
            self.last = plain.trim().to_string();
        }
        self.line.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn last(pieces: &[&[u8]]) -> String {
        let mut last = LastLine::default();
        pieces.iter().for_each(|piece| last.take(piece));
        last.finish()
    }

    #[test]
    fn it_is_the_last_line_that_can_be_read() {
        assert_eq!(last(&[b"one\ntw", b"o\n"]), "two");
        assert_eq!(last(&[b"one\n\n  \n\x1b[0m\n"]), "one");
        assert_eq!(last(&[b"no end of line"]), "no end of line");
        assert_eq!(last(&[b"10 %\r20 %\rfailed\r\n"]), "failed");
        assert_eq!(last(&[]), "");
    }

    #[test]
    fn control_sequences_are_left_out() {
        assert_eq!(
            last(&[b"\x1b[1;31merror\x1b[0m: \x1b]8;;http://a\x07disk\x1b]8;;\x07 \x08full\x07"]),
            "error: disk full"
        );
        assert_eq!(last(&[b"caf\xe9"]), "caf\u{fffd}");
    }

    #[test]
    fn a_line_without_end_takes_no_more_room() {
        let mut text = LastLine::default();
        for _ in 0..1_000 {
            text.take(&[b'x'; 1_000]);
        }
        assert_eq!(text.line.len(), LONGEST);
        assert_eq!(text.finish().len(), LONGEST);
    }
}
