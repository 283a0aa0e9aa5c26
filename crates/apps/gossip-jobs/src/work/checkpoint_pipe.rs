//! Inside a supervisor: reads the checkpoints that a command writes to file descriptor 3.

use tokio::io::AsyncReadExt as _;
use tokio::net::unix::pipe;
use tokio::sync::oneshot;

use super::messages::{Event, Sender};
use super::pipes::read_rest;

/// A key has at most 4 KiB, and twice that in hexadecimal.
const MAX_LINE: usize = 16 * 1024;

/// The prefix of the line that reports a failed `exec` on file descriptor 3.
pub(super) const NOT_STARTED: &[u8] = b"\0not started ";

/// The smallest output buffer of common languages. A program writes a full buffer even in the middle of a line.
const SMALLEST_BUFFER: usize = 1024;

/// Forwards the lines until `ended` tells whether the command has exited normally, and then those that remain.
pub(super) async fn forward(mut pipe: pipe::Receiver, events: Sender, mut ended: oneshot::Receiver<bool>) {
    let mut lines = Lines::default();
    let mut buffer = vec![0; 8 * 1024];
    let is_normal_exit = loop {
        tokio::select! {
            biased;
            is_normal_exit = &mut ended => break is_normal_exit.unwrap_or(false),
            Ok(length @ 1..) = pipe.read(&mut buffer) => for event in lines.push(&buffer[..length]) {
                events.send(&event).await;
            },
        }
    };
    let last_events = lines.push(&read_rest(&pipe).unwrap_or_default());
    for event in last_events.into_iter().chain(lines.finish(is_normal_exit)) {
        events.send(&event).await;
    }
}

#[derive(Debug, Default)]
struct Lines {
    unfinished: Vec<u8>,
    total_bytes: usize,
    has_warned_of_nul: bool,
}

impl Lines {
    fn push(&mut self, chunk: &[u8]) -> Vec<Event> {
        self.total_bytes = self.total_bytes.saturating_add(chunk.len());
        let mut events = Vec::new();
        for (at, part) in chunk.split(|byte| *byte == b'\n').enumerate() {
            if at > 0 {
                self.end_line(&mut events);
            }
            let space = MAX_LINE - self.unfinished.len();
            self.unfinished.extend_from_slice(&part[..part.len().min(space)]);
        }
        events
    }

    fn end_line(&mut self, events: &mut Vec<Event>) {
        let line = std::mem::take(&mut self.unfinished);
        if !self.has_warned_of_nul && line.starts_with(b"checkpoint ") && line.contains(&0) {
            self.has_warned_of_nul = true;
            let warning = "a checkpoint has a NUL byte, so GOSSIP_CURSOR_TEXT will be unset. Read GOSSIP_CURSOR";
            events.push(Event::Notice(warning.into()));
        }
        events.extend((!line.is_empty()).then(|| parse_line(&line)));
    }

    /// Accepts a last line without a line break only if nothing suggests that it was cut off. A script may exit
    /// normally after its program has died with half a line in its buffer.
    fn finish(mut self, is_normal_exit: bool) -> Vec<Event> {
        let is_only_line = self.total_bytes == self.unfinished.len();
        let may_end_at_full_buffer = if is_only_line {
            self.total_bytes.is_multiple_of(SMALLEST_BUFFER)
        } else {
            self.total_bytes >= SMALLEST_BUFFER
        };
        let mut events = Vec::new();
        if is_normal_exit && !may_end_at_full_buffer {
            self.end_line(&mut events);
        } else if !self.unfinished.is_empty() {
            let warning = "the last checkpoint has no line break, and was not saved. End and flush each line";
            events.push(Event::Notice(warning.into()));
        }
        events
    }
}

fn parse_line(line: &[u8]) -> Event {
    if let Some(message) = line.strip_prefix(NOT_STARTED) {
        return Event::NotStarted { message: String::from_utf8_lossy(message).into_owned(), is_permanent: true };
    }
    // A text key is taken literally, even if it starts with 0x.
    let key = match line.strip_prefix(b"checkpoint-hex ") {
        Some(digits) => hex::decode(digits).ok(),
        None => line.strip_prefix(b"checkpoint ").map(<[u8]>::to_vec),
    };
    let key = key.filter(|key| !key.is_empty() && line.len() < MAX_LINE);
    key.map_or_else(
        || Event::Unreadable(String::from_utf8_lossy(&line[..line.len().min(200)]).into_owned()),
        Event::Checkpoint,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checkpoint_lines_are_parsed() {
        assert_eq!(parse_line(b"checkpoint a b "), Event::Checkpoint(b"a b ".to_vec()));
        assert_eq!(parse_line(b"checkpoint \xff"), Event::Checkpoint(vec![0xff]));
        assert_eq!(
            parse_line(b"checkpoint 0x00ff"),
            Event::Checkpoint(b"0x00ff".to_vec()),
            "a file may have this name"
        );
        assert_eq!(parse_line(b"checkpoint-hex 00ff"), Event::Checkpoint(vec![0, 0xff]));
        for wrong in
            [&b"checkpoint"[..], b"checkpoint ", b"checkpoint-hex 0", b"checkpoint-hex ", b"done", b"Checkpoint a"]
        {
            assert!(matches!(parse_line(wrong), Event::Unreadable(_)), "{wrong:?}");
        }
        assert!(matches!(parse_line(&[&b"checkpoint "[..], &[b'a'; MAX_LINE]].concat()), Event::Unreadable(_)));
    }

    fn saved(output: &[u8], chunk_size: usize, is_normal_exit: bool) -> Vec<Vec<u8>> {
        let mut lines = Lines::default();
        let mut events: Vec<Event> = output.chunks(chunk_size).flat_map(|chunk| lines.push(chunk)).collect();
        events.extend(lines.finish(is_normal_exit));
        events
            .into_iter()
            .filter_map(|event| if let Event::Checkpoint(key) = event { Some(key) } else { None })
            .collect()
    }

    #[test]
    fn output_that_is_cut_anywhere_gives_exactly_its_whole_cursors() {
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..300 {
            let mut cursor =
                |_| (0..random.usize(1..40)).map(|_| random.u8(..)).filter(|byte| *byte != b'\n').collect();
            let cursors: Vec<Vec<u8>> =
                (0..80).map(&mut cursor).filter(|cursor: &Vec<u8>| !cursor.is_empty()).collect();
            let mut output: Vec<u8> =
                cursors.iter().flat_map(|key| [b"checkpoint ", &key[..], b"\n"].concat()).collect();
            output.truncate(random.usize(..=output.len()));
            let whole = output.split(|byte| *byte == b'\n').count() - 1;
            let is_normal_exit = output.len() >= SMALLEST_BUFFER && random.bool();
            assert_eq!(saved(&output, random.usize(1..200), is_normal_exit), cursors[..whole]);
        }
    }

    #[test]
    fn a_short_output_needs_no_last_line_break_after_a_normal_exit() {
        assert_eq!(saved(b"checkpoint a\ncheckpoint b", 5, true), [b"a", b"b"]);
    }

    #[test]
    fn a_text_cursor_with_nul_gets_one_warning() {
        let events = Lines::default().push(b"checkpoint a\0\ncheckpoint b\0\n");
        assert!(matches!(events[..], [Event::Notice(_), Event::Checkpoint(_), Event::Checkpoint(_)]), "{events:?}");
    }
}
