//! Files that hold others: tar, zip with all that is built on it, such as JAR and DOCX, and what is packed as one stream.
//!
//! A small archive can unpack to more than any machine holds, so there are limits on depth, size and ratio.

use crate::text::readable;
use crate::unpack::{Packing, unpack};
use std::cell::Cell;
use std::io::{self, Cursor, Read};

/// How many archives may lie in one another.
const MOST_NESTED: u32 = 4;
/// An archive may unpack to this many times its size,
const LARGEST_RATIO: u64 = 200;
/// or to this much if it is small,
const FREE: u64 = 256 << 20;
/// and never to more than this.
const LARGEST: u64 = 64 << 30;
/// As much as tells the kind of a file.
const HEAD: u64 = 512;

enum Kind {
    Packed(Packing),
    Tar,
    Zip,
    /// Known, but not read.
    Other(&'static str),
}

fn kind(head: &[u8]) -> Option<Kind> {
    match head {
        [0x1f, 0x8b, 8, ..] => Some(Kind::Packed(Packing::Gzip)),
        [b'P', b'K', 3, 4, ..] => Some(Kind::Zip),
        [0x28, 0xb5, 0x2f, 0xfd, ..] => Some(Kind::Packed(Packing::Zstd)),
        [0xfd, b'7', b'z', b'X', b'Z', 0, ..] => Some(Kind::Packed(Packing::Xz)),
        [b'B', b'Z', b'h', b'1'..=b'9', 0x31, 0x41, 0x59, 0x26, ..] => Some(Kind::Packed(Packing::Bzip2)),
        [b'7', b'z', 0xbc, 0xaf, 0x27, 0x1c, ..] => Some(Kind::Other("7z")),
        [b'R', b'a', b'r', b'!', 0x1a, 7, ..] => Some(Kind::Other("rar")),
        _ if head.get(257..262) == Some(b"ustar") => Some(Kind::Tar),
        _ => None,
    }
}

/// Takes each file within: its name, which is empty for the outermost, and its content.
pub(crate) type Visit<'a> = &'a mut dyn FnMut(&str, &mut dyn Read) -> io::Result<()>;

/// Visits the files within a file of `size` bytes, or the file itself if it is no archive.
pub(crate) fn open(content: &mut dyn Read, size: u64, visit: Visit<'_>) -> io::Result<()> {
    let left = Cell::new(size.saturating_mul(LARGEST_RATIO).clamp(FREE, LARGEST));
    enter(content, "", 0, &left, visit)
}

fn enter(content: &mut dyn Read, name: &str, depth: u32, left: &Cell<u64>, visit: Visit<'_>) -> io::Result<()> {
    let mut head = Vec::with_capacity(HEAD as usize);
    (&mut *content).take(HEAD).read_to_end(&mut head)?;
    let kind = kind(&head);
    let mut content = Cursor::new(head).chain(content);
    let Some(kind) = kind else { return visit(name, &mut content) };
    if depth == MOST_NESTED {
        return Err(io::Error::other(format!("archives are nested more than {MOST_NESTED} deep")));
    }
    match kind {
        // What is packed so has no name of its own.
        Kind::Packed(packing) => {
            enter(&mut Limited { content: unpack(packing, &mut content), left }, name, depth + 1, left, visit)
        }
        Kind::Tar => {
            let mut outcome = Ok(());
            for entry in tar::Archive::new(content).entries()? {
                let mut entry = entry?;
                if entry.header().entry_type().is_file() {
                    let name = within(name, &entry.path_bytes());
                    // One that cannot be read does not hide the others.
                    outcome = outcome.and(enter(&mut entry, &name, depth + 1, left, visit));
                }
            }
            outcome
        }
        Kind::Zip => {
            // Its table of contents is at the end.
            let mut file = tempfile::tempfile()?;
            io::copy(&mut content, &mut file)?;
            let mut archive = zip::ZipArchive::new(file)?;
            let mut outcome = Ok(());
            for number in 0..archive.len() {
                let entry = archive.by_index(number)?;
                if entry.is_file() {
                    let name = within(name, entry.name_raw());
                    let mut entry = Limited { content: entry, left };
                    outcome = outcome.and(enter(&mut entry, &name, depth + 1, left, visit));
                }
            }
            outcome
        }
        Kind::Other(kind) => Err(io::Error::other(format!("it is packed with {kind}, which is not read"))),
    }
}

fn within(outer: &str, inner: &[u8]) -> String {
    let inner = readable(inner);
    if outer.is_empty() { inner.into_owned() } else { format!("{outer}!{inner}") }
}

/// Reads until all limits together are used up.
struct Limited<'a, R> {
    content: R,
    left: &'a Cell<u64>,
}

impl<R: Read> Read for Limited<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.content.read(buffer)?;
        let left = self.left.get().checked_sub(read as u64);
        self.left.set(left.ok_or_else(|| io::Error::other("it unpacks to more than its size allows"))?);
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flate2::Compression;
    use flate2::write::GzEncoder;
    use std::io::Write;

    fn gzip(content: &[u8]) -> Vec<u8> {
        let mut packed = GzEncoder::new(Vec::new(), Compression::best());
        packed.write_all(content).expect("memory");
        packed.finish().expect("memory")
    }

    fn tar(name: &str, content: &[u8]) -> Vec<u8> {
        let mut archive = tar::Builder::new(Vec::new());
        let mut header = tar::Header::new_ustar();
        header.set_size(content.len() as u64);
        archive.append_data(&mut header, name, content).expect("memory");
        archive.into_inner().expect("memory")
    }

    fn zip(name: &str, content: &[u8]) -> Vec<u8> {
        let mut archive = zip::ZipWriter::new(Cursor::new(Vec::new()));
        archive.start_file(name, zip::write::SimpleFileOptions::default()).expect("memory");
        archive.write_all(content).expect("memory");
        archive.finish().expect("memory").into_inner()
    }

    fn read(archive: &[u8]) -> io::Result<Vec<(String, String)>> {
        let mut files = Vec::new();
        open(&mut &archive[..], archive.len() as u64, &mut |name, content| {
            files.push((name.to_owned(), io::read_to_string(content)?));
            Ok(())
        })?;
        Ok(files)
    }

    #[test]
    fn files_within_files_are_visited_with_their_names() {
        let file = |name: &str| vec![(name.to_owned(), "text".to_owned())];
        assert_eq!(read(b"text").expect("no archive"), file(""));
        assert_eq!(read(&gzip(b"text")).expect("gzip"), file(""));
        assert_eq!(read(&gzip(&tar("a/b", b"text"))).expect("tar.gz"), file("a/b"));
        assert_eq!(read(&zip("c", &gzip(&tar("a/b", b"text")))).expect("zip"), file("c!a/b"));
    }

    #[test]
    fn a_file_that_cannot_be_read_does_not_hide_the_next() {
        let mut archive = tar::Builder::new(Vec::new());
        for (name, content) in [("a.7z", &b"7z\xbc\xaf\x27\x1c"[..]), ("b", b"text")] {
            let mut header = tar::Header::new_ustar();
            header.set_size(content.len() as u64);
            archive.append_data(&mut header, name, content).expect("memory");
        }
        let archive = archive.into_inner().expect("memory");
        let mut seen = Vec::new();
        let outcome = open(&mut &archive[..], archive.len() as u64, &mut |name, _| {
            seen.push(name.to_owned());
            Ok(())
        });
        assert!(outcome.is_err() && seen == ["b"]);
    }

    #[test]
    fn a_bomb_is_given_up() {
        let mut bomb = b"text".to_vec();
        for _ in 0..5 {
            bomb = gzip(&bomb);
        }
        assert!(read(&bomb).expect_err("too deep").to_string().contains("are nested"));
        let zeros = gzip(&vec![0; 100 << 20]);
        let three = [&zeros[..], &zeros, &zeros].concat();
        let mut seen = 0;
        let given_up = open(&mut &three[..], three.len() as u64, &mut |_, content| {
            seen += io::copy(content, &mut io::sink())?;
            Ok(())
        });
        assert!(given_up.is_err() && seen == 0);
    }
}
