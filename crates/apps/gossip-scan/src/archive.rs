//! Opens files that contain other files: archives, compressed streams and PDFs.
//!
//! A part that cannot be read is reported, and does not prevent reading the others. A small archive can expand to more
//! than any machine holds, so depth and expanded size are limited.

mod ar;
mod format;
mod inventory;
mod pdf;
mod script;
mod tar;
mod unpack;
mod zip;

use crate::text::readable;
use format::Format;
use std::cell::Cell;
use std::io::{self, Cursor, Read};

/// The maximum number of compressed streams nested directly inside one another.
const MAX_COMPRESSION_LAYERS: u32 = 8;
/// A file may expand to this many times its size, within the bounds below.
const MAX_RATIO: u64 = 200;
const MIN_BUDGET: u64 = 256 << 20;
const MAX_BUDGET: u64 = 64 << 30;
/// The limits for packed data that is encoded in text, which is unpacked in memory.
const MAX_SMALL_BUDGET: u64 = 16 << 20;
const MAX_SMALL_DEPTH: u32 = 2;
/// The number of bytes that identify a format.
const HEAD: u64 = 512;

/// Receives each contained file's name, which is empty for the outer file, and its content.
pub(crate) type Visit<'a> = &'a mut dyn FnMut(&str, &mut dyn Read) -> io::Result<()>;

/// Visits the files inside a file of `size` bytes, or the file itself. Returns the first error after visiting the rest.
pub(crate) fn open(content: &mut dyn Read, size: u64, max_depth: u32, visit: Visit<'_>) -> io::Result<()> {
    let budget = size.saturating_mul(MAX_RATIO).clamp(MIN_BUDGET, MAX_BUDGET);
    walk(content, budget, max_depth, visit)
}

/// The concatenated files of a small archive or compressed stream, as far as they can be read.
pub(crate) fn unpack_small(mut content: &[u8]) -> Vec<u8> {
    let budget = (content.len() as u64 * MAX_RATIO).min(MAX_SMALL_BUDGET);
    let mut files = Vec::new();
    _ = walk(&mut content, budget, MAX_SMALL_DEPTH, &mut |_, file| {
        file.read_to_end(&mut files)?;
        files.push(b'\n');
        Ok(())
    });
    files
}

fn walk(content: &mut dyn Read, budget: u64, max_depth: u32, visit: Visit<'_>) -> io::Result<()> {
    let mut walker =
        Walker { visit, max_depth, budget: &Cell::new(budget), sparse_budget: &Cell::new(budget), error: None };
    walker.enter(content, Position { name: "", depth: 0, layers: 0 });
    walker.error.map_or(Ok(()), Err)
}

/// Whether a file starts like an archive, a compressed stream or a PDF.
pub(crate) fn is_packed(content: &[u8]) -> bool {
    Format::detect(&content[..content.len().min(HEAD as usize)]).is_some()
}

/// A nested file's location within the outer file.
#[derive(Clone, Copy)]
struct Position<'a> {
    name: &'a str,
    /// The number of archives that enclose the file.
    depth: u32,
    /// The number of compression layers since the innermost archive.
    layers: u32,
}

struct Walker<'a> {
    visit: Visit<'a>,
    max_depth: u32,
    /// The bytes that decompression may still produce.
    budget: &'a Cell<u64>,
    /// A separate budget for sparse files, so that a huge one does not use up the budget of other files.
    sparse_budget: &'a Cell<u64>,
    error: Option<io::Error>,
}

impl Walker<'_> {
    /// Records the first error.
    fn check(&mut self, name: &str, outcome: io::Result<()>) {
        if let (None, Err(error)) = (&self.error, outcome) {
            self.error = Some(if name.is_empty() { error } else { io::Error::other(format!("{name}: {error}")) });
        }
    }

    fn enter(&mut self, content: &mut dyn Read, at: Position<'_>) {
        let mut content = UntilError { content, error: None };
        let outcome = self.dispatch(&mut content, at);
        // Prefer the read error, because it is the cause of any later error.
        self.check(at.name, content.error.map_or(outcome, Err));
    }

    fn dispatch(&mut self, content: &mut dyn Read, at: Position<'_>) -> io::Result<()> {
        let mut head = Vec::with_capacity(HEAD as usize);
        content.take(HEAD).read_to_end(&mut head)?;
        let format = Format::detect(&head);
        let is_script = head.starts_with(b"#!");
        let content = &mut Cursor::new(head).chain(content);
        let refusal = match format {
            None if is_script => return self.script(content, at),
            None => return self.plain(content, at),
            Some(Format::Unsupported(name)) => format!("the file is packed with {name}, which is not supported"),
            Some(Format::Compressed(_)) if at.layers == MAX_COMPRESSION_LAYERS => {
                format!("compressed streams are nested more than {MAX_COMPRESSION_LAYERS} deep")
            }
            Some(Format::Compressed(packing)) => {
                let mut content = Limited { content: unpack::unpack(packing, content), budget: self.budget };
                self.enter(&mut content, Position { layers: at.layers + 1, ..at });
                return Ok(());
            }
            Some(_) if at.depth >= self.max_depth => return (self.visit)(at.name, content).and(Err(self.too_deep())),
            Some(Format::Tar) => return self.tar(content, at),
            Some(Format::Zip) => return self.zip(content, at),
            Some(Format::Ar) => return self.ar(content, at),
            Some(Format::Pdf) => return self.pdf(content, at),
        };
        // Parts of the file may be stored without compression.
        (self.visit)(at.name, content).and(Err(io::Error::other(refusal)))
    }

    fn too_deep(&self) -> io::Error {
        io::Error::other(format!("archives are nested more than {} deep: raise --max-archive-depth", self.max_depth))
    }

    /// Scans a member of the archive at `archive`.
    fn member(&mut self, content: &mut dyn Read, archive: Position<'_>, name: &[u8]) {
        self.enter(content, Position { name: &member_name(archive, name), depth: archive.depth + 1, layers: 0 });
    }
}

fn member_name(archive: Position<'_>, name: &[u8]) -> String {
    let name = readable(name);
    if archive.name.is_empty() { name.into_owned() } else { format!("{}!{name}", archive.name) }
}

/// A reader that ends at the first error and records it, so that the bytes before the error are still scanned.
struct UntilError<'a> {
    content: &'a mut dyn Read,
    error: Option<io::Error>,
}

impl Read for UntilError<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.error.is_none() {
            match self.content.read(buffer) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => self.error = Some(error),
                read => return read,
            }
        }
        Ok(0)
    }
}

/// Fails once the shared budget is used up.
struct Limited<'a, R> {
    content: R,
    budget: &'a Cell<u64>,
}

impl<R: Read> Read for Limited<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.content.read(buffer)?;
        spend(self.budget, read)?;
        Ok(read)
    }
}

fn spend(budget: &Cell<u64>, bytes: usize) -> io::Result<()> {
    let left = budget.get().checked_sub(bytes as u64);
    budget
        .set(left.ok_or_else(|| io::Error::other("the decompressed data exceeds the limit for a file of this size"))?);
    Ok(())
}

#[cfg(test)]
mod tests;
