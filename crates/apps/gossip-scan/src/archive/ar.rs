//! `ar` archives: Debian packages and static libraries.

use super::{Position, Walker};
use std::io::{self, Read};

const MAGIC_LENGTH: u64 = 8;
const HEADER_LENGTH: u64 = 60;
/// The size limit for a member's name, and for the table of long names.
const MAX_NAMES: u64 = 16 << 20;

impl Walker<'_> {
    pub(super) fn ar(&mut self, content: &mut dyn Read, at: Position<'_>) -> io::Result<()> {
        let damaged = || io::Error::other("the ar archive is damaged");
        read_up_to(content, MAGIC_LENGTH)?;
        let mut long_names = Vec::new();
        loop {
            let header = read_up_to(content, HEADER_LENGTH)?;
            if header.is_empty() {
                return Ok(());
            }
            let size = header.get(48..58).filter(|_| header.get(58..) == Some(b"`\n")).and_then(number);
            let Some(size) = size else {
                return (self.visit)(at.name, &mut header.as_slice().chain(content)).and(Err(damaged()));
            };
            let mut member = content.take(size);
            let field = header[..16].trim_ascii_end();
            if field == b"//" {
                long_names = read_up_to(&mut member, MAX_NAMES)?;
            } else if let Some(length) = field.strip_prefix(b"#1/").and_then(number) {
                // BSD puts a long name before the content.
                let name = read_up_to(&mut member, length.min(MAX_NAMES))?;
                self.member(&mut member, at, name.split(|byte| *byte == 0).next().unwrap_or_default());
            } else {
                // GNU stores a long name as an offset into the name table.
                let offset = field.strip_prefix(b"/").and_then(number).and_then(|offset| usize::try_from(offset).ok());
                let long = offset.and_then(|offset| long_names.get(offset..)?.split(|byte| *byte == b'\n').next());
                let name = long.unwrap_or(field);
                self.member(&mut member, at, name.strip_suffix(b"/").unwrap_or(name));
            }
            io::copy(&mut member, &mut io::sink())?;
            if member.limit() > 0 {
                return Err(damaged());
            }
            read_up_to(content, size % 2)?;
        }
    }
}

fn read_up_to(content: &mut dyn Read, length: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    content.take(length).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn number(field: &[u8]) -> Option<u64> {
    std::str::from_utf8(field).ok()?.trim().parse().ok()
}
