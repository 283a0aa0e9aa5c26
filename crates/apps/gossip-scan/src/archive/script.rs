//! Self-extracting scripts: shell commands, followed by a packed payload.

use super::format::Format;
use super::{HEAD, Position, Walker};
use std::io::{self, Read};

/// How far the payload may be from the start of the file.
const MAX_SCRIPT: u64 = 1 << 20;

impl Walker<'_> {
    pub(super) fn script(&mut self, content: &mut dyn Read, at: Position<'_>) -> io::Result<()> {
        let mut head = Vec::new();
        content.take(MAX_SCRIPT).read_to_end(&mut head)?;
        let Some(start) = payload_start(&head) else { return self.plain(&mut head.as_slice().chain(content), at) };
        let (mut script, payload) = head.split_at(start);
        (self.visit)(at.name, &mut script)?;
        if at.depth >= self.max_depth {
            return (self.visit)(at.name, &mut payload.chain(content)).and(Err(self.too_deep()));
        }
        self.member(&mut payload.chain(content), at, b"(payload)");
        Ok(())
    }
}

/// The first line that starts with a packed format. It precedes the first zero byte, because a script has none.
fn payload_start(head: &[u8]) -> Option<usize> {
    let starts = memchr::memchr_iter(b'\n', &head[..memchr::memchr(0, head)?]).map(|newline| newline + 1);
    let mut formats =
        starts.filter_map(|start| Some((start, Format::detect(&head[start..head.len().min(start + HEAD as usize)])?)));
    // The offsets in a zip archive can include the script, so it is read together with it.
    formats.next().filter(|(_, format)| !matches!(format, Format::Zip)).map(|(start, _)| start)
}
