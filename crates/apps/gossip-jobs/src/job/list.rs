//! Reads a job's list of items, as `find`, editors and PowerShell write it.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use encoding_rs::{Encoding, UTF_8};
use gossip_common::format;

use super::layout::Layout;
use super::text;

const MAX_ITEMS: u64 = 10_000_000;
const MAX_BYTES: u64 = 512 << 20;

/// An item must fit into one shard's metadata, even if it does not compress.
pub(super) const MAX_ITEM_BYTES: usize = 16_000;

const BOM: &[u8] = b"\xef\xbb\xbf";

/// The first bytes of gzip, zip, xz, zstd, lz4, 7z and xls files.
const COMPRESSED: [&[u8]; 7] = [
    b"\x1f\x8b",
    b"PK\x03\x04",
    b"\xfd7zXZ",
    b"\x28\xb5\x2f\xfd",
    b"\x04\x22\x4d\x18",
    b"7z\xbc\xaf",
    b"\xd0\xcf\x11\xe0",
];

/// A file that starts with this many different control characters is not a list.
const MAX_CONTROL_CHARACTERS: usize = 8;

/// A list to store.
#[derive(Debug, Default)]
pub(super) struct List {
    /// The items, each followed by a NUL.
    pub(super) items: Vec<u8>,
    pub(super) count: u64,
    /// `None` for plain lines.
    pub(super) layout: Option<Layout>,
    /// Tells the user what was assumed or left out.
    pub(super) notes: Vec<String>,
}

impl List {
    /// `item` is not empty, and has no NUL.
    pub(super) fn push(&mut self, item: &[u8], line: u64) -> Result<(), String> {
        if item.len() > MAX_ITEM_BYTES {
            let limit = format::number(MAX_ITEM_BYTES as u64);
            return Err(format!("line {line} is longer than the limit of {limit} bytes"));
        }
        self.count += 1;
        if self.count > MAX_ITEMS {
            let limit = format::number(MAX_ITEMS);
            return Err(format!("the list exceeds the limit of {limit} items; split it into several jobs"));
        }
        self.items.extend_from_slice(item);
        self.items.push(0);
        Ok(())
    }
}

/// Reads the lines of the file, or of stdin for `-`. Returns the items, each followed by a NUL.
pub(crate) fn read(path: &Path, encoding: Option<&'static Encoding>) -> Result<Vec<u8>, String> {
    read_with(path, |bytes| parse(bytes, encoding))
}

/// Reads the file, or stdin for `-`, and adds its name to any error.
pub(super) fn read_with<T>(path: &Path, parse: impl FnOnce(Vec<u8>) -> Result<T, String>) -> Result<T, String> {
    let is_stdin = path == Path::new("-");
    let name = if is_stdin { "stdin".into() } else { path.display().to_string() };
    let mut bytes = Vec::new();
    let mut read = |input: &mut dyn Read| input.take(MAX_BYTES + 1).read_to_end(&mut bytes);
    let length = if is_stdin { read(&mut io::stdin()) } else { File::open(path).and_then(|mut file| read(&mut file)) };
    if length.map_err(|error| format!("cannot read {name}: {error}"))? as u64 > MAX_BYTES {
        return Err(format!("{name} is larger than the limit of {} MiB; split it into several jobs", MAX_BYTES >> 20));
    }
    if is_packed(&bytes) {
        return Err(format!("{name} is a workbook, compressed or an archive; save it as text, or unpack it"));
    }
    parse(bytes).map_err(|error| format!("{name}: {error}"))
}

fn parse(bytes: Vec<u8>, encoding: Option<&'static Encoding>) -> Result<Vec<u8>, String> {
    // `find -print0` writes file names, which need not be text in any encoding.
    let is_utf_16 = Encoding::for_bom(&bytes).is_some_and(|(marked, _)| marked != UTF_8);
    let is_raw = bytes.contains(&0) && encoding.is_none() && !is_utf_16;
    let bytes = if is_raw { bytes } else { text::decode(&bytes, encoding)?.into_bytes() };
    if is_binary(&bytes) {
        return Err(text::BINARY.into());
    }
    let separator = separator(&bytes)?;
    let mut list = List::default();
    for (number, line) in (1..).zip(bytes.split(|byte| *byte == separator)) {
        if let Some(item) = item(line, separator) {
            list.push(item, number)?;
        }
    }
    // An empty list usually means that the command before the pipe failed.
    if list.count == 0 { Err("the list is empty".into()) } else { Ok(list.items) }
}

fn is_packed(bytes: &[u8]) -> bool {
    let has_at = |offset: usize, magic: &[u8]| bytes.get(offset..).is_some_and(|rest| rest.starts_with(magic));
    let is_bzip2 = has_at(0, b"BZh") && (has_at(4, b"1AY&SY") || has_at(4, b"\x17rE8P\x90"));
    let is_tar = has_at(256, b"\0ustar");
    is_bzip2 || is_tar || COMPRESSED.iter().any(|magic| has_at(0, magic))
}

pub(super) fn is_binary(bytes: &[u8]) -> bool {
    let start = &bytes[..bytes.len().min(4_096)];
    let control = (1..0x20_u8).filter(|byte| !b"\t\n\r\x1b".contains(byte) && start.contains(byte));
    // Tables and databases pad their fields with NULs.
    control.count() >= MAX_CONTROL_CHARACTERS || start.windows(16).any(|window| window == [0; 16])
}

/// Extracts one item, or `None` for a blank line. In a NUL-separated list, spaces and line breaks belong to the item.
fn item(line: &[u8], separator: u8) -> Option<&[u8]> {
    // Concatenated files may each start with a byte order mark.
    let mut line = line.strip_prefix(BOM).unwrap_or(line);
    if separator == 0 {
        return (!matches!(line, b"" | b"\n" | b"\r\n")).then_some(line);
    }
    while let [rest @ .., b'\r'] = line {
        line = rest;
    }
    (!line.trim_ascii().is_empty()).then_some(line)
}

fn separator(bytes: &[u8]) -> Result<u8, String> {
    let Some(last_nul) = bytes.iter().rposition(|byte| *byte == 0) else {
        return Ok(if bytes.contains(&b'\n') { b'\n' } else { b'\r' });
    };
    let has_nuls_from = |start: usize| bytes.iter().skip(start).step_by(2).take(1_000).all(|byte| *byte == 0);
    let contains = |part: &[u8]| bytes.windows(part.len()).any(|window| window == part);
    if contains(b"\0\n\0") || (bytes.contains(&b'\n') && (has_nuls_from(0) || has_nuls_from(1))) {
        return Err(text::UNMARKED_UTF_16.into());
    }
    let last = &bytes[last_nul + 1..];
    let count = |wanted: u8| bytes.iter().filter(|byte| **byte == wanted).count();
    let has_stray_nul = (count(0) == 1 || contains(b"\n\0")) && count(b'\n') > count(0);
    if has_stray_nul || (item(last, 0).is_some() && bytes.contains(&b'\n')) {
        return Err("the list has both line breaks and NULs; use only one kind of separator".into());
    }
    Ok(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(bytes: Vec<u8>) -> Result<Vec<u8>, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, bytes).unwrap();
        read(file.path(), None)
    }

    #[test]
    fn common_encodings_and_separators_give_the_same_items() {
        for bytes in [
            &b"a b\n-c"[..],
            b"\xef\xbb\xbfa b\r\n\r\n \t\r\n\xef\xbb\xbf-c\r\r\n",
            b"a b\r-c\r",
            b"a b\0\0-c\0\n",
            b"a b\0-c",
            b"\xff\xfea\0 \0b\0\r\0\n\0-\0c\0",
            b"\xfe\xff\0a\0 \0b\0\n\0-\0c",
        ] {
            assert_eq!(parse(bytes.to_vec()).as_deref(), Ok(&b"a b\0-c\0"[..]), "{bytes:?}");
        }
    }

    #[test]
    fn items_are_not_changed() {
        assert_eq!(parse(b" a \nb\n a \n".to_vec()).unwrap(), b" a \0b\0 a \0");
        assert_eq!(parse(b"m\xfcller\0".to_vec()).unwrap(), b"m\xfcller\0");
        let utf16: Vec<u8> = "\u{feff}a\n上海\nગુજરાત\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(parse(utf16).unwrap(), "a\0上海\0ગુજરાત\0".as_bytes());
        assert_eq!(parse(b"one\ntwo\r\0 \0".to_vec()).unwrap(), b"one\ntwo\r\0 \0");
    }

    #[test]
    fn ambiguous_input_is_rejected_with_its_cause() {
        let long = [&b"a\n"[..], &[b'x'; MAX_ITEM_BYTES + 1]].concat();
        for (bytes, cause) in [
            (&b"\n \r\n"[..], "empty"),
            (b"a\0\n\0b\0\n\0", "UTF-16"),
            (b"\xff\xfe\0\0a\0\0\0", "UTF-16"),
            (b"\xff\xfea\0b", "UTF-16"),
            (b"\xff\xfea\0\0\xd8", "UTF-16"),
            (b"one\ntw\0o\nthree\n", "both"),
            (b"a\nb\nc\n\0", "both"),
            (b"aa\r\nc\0\r\0\n\0", "UTF-16"),
            (b"a\nm\xfcller\n", "line 2 is not valid UTF-8"),
            (b"\xff\xfea\0\n\0bb\r\n", "UTF-16"),
            (b"\xff\xfea\0\n\0bbb\nc\n", "UTF-16"),
            (b"\xff\xfea\0\n\0bbb\nc\0\n\0", "UTF-16"),
            (b"\xff\xfea\0bb\r\n", "UTF-16"),
            (b"a\nb\nc\0", "both"),
            (b"\x1f\x8b\x08\0", "compressed"),
            (b"BZh91AY&SY\x5f\n", "compressed"),
            (b"PAR1\x15\x04\x15\x10\x14\x02\x12\x01\x08\x1c", "binary"),
            (&long, "line 2"),
        ] {
            assert!(parse(bytes.to_vec()).unwrap_err().contains(cause), "{cause}");
        }
    }

    #[test]
    fn random_input_never_gives_an_empty_item() {
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..20_000 {
            let pieces = [&b"a"[..], b"\n", b"\r", b"\0", b" ", BOM, b"\xff\xfe", b"\xfe\xff", b"\xd8"];
            let bytes: Vec<u8> = (0..random.usize(..8)).flat_map(|_| pieces[random.usize(..9)].to_vec()).collect();
            if let Ok(items) = super::parse(bytes.clone(), None) {
                let mut items = items.strip_suffix(b"\0").unwrap().split(|byte| *byte == 0);
                assert!(items.all(|item| !item.is_empty()), "{bytes:?}");
            }
        }
    }
}
