//! Loads history files: plain or gzipped, UTF-8 or UTF-16, complete or truncated.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::path::{Path, PathBuf};

use encoding_rs_io::DecodeReaderBytesBuilder;
use flate2::bufread::MultiGzDecoder;

use super::{Op, Reader, read};
use crate::progress::Progress;

/// The contents of a history file.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Recording {
    pub ops: Vec<Op>,
    /// Where and how the file is truncated, as happens when the recorder is killed or its disk is full.
    pub truncated: Option<String>,
    /// Why the rest of the file could not be read.
    pub damage: Option<String>,
    /// `None` for a history that was recorded in memory.
    pub path: Option<PathBuf>,
}

impl Recording {
    /// The warning for a truncated history.
    pub fn warning(&self) -> Option<String> {
        let how = self.truncated.as_ref()?;
        Some(format!("the history is truncated, and was checked up to that point: {how}"))
    }
}

/// Why a file could not be read as a history.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    #[error("cannot open {}: {source}", path.display())]
    Open { path: PathBuf, source: io::Error },
    #[error("{0}")]
    Damaged(String),
}

/// Reads a history up to its end, or up to the first op that is truncated or damaged.
///
/// # Errors
///
/// The file cannot be opened.
pub fn load(path: &Path) -> Result<Recording, FileError> {
    let mut recording = Recording { path: Some(path.to_owned()), ..Recording::default() };
    let mut progress = Progress::start("lines read", None);
    for op in open(path)? {
        progress.update(recording.ops.len());
        match op {
            Ok(op) => recording.ops.push(op),
            Err(error) if error.is_truncated && !recording.ops.is_empty() => {
                recording.truncated = Some(error.to_string());
            }
            Err(error) => {
                recording.damage = Some(format!("{}: {error}", path.display()));
                break;
            }
        }
    }
    Ok(recording)
}

/// Opens a history file for streaming.
///
/// # Errors
///
/// The file is missing, or uses an unsupported compression format.
pub fn open(path: &Path) -> Result<Reader<Box<dyn BufRead>>, FileError> {
    let cannot = |source| FileError::Open { path: path.to_owned(), source };
    let file = File::open(path).map_err(cannot)?;
    if path.is_dir() {
        return Err(cannot(io::Error::other(
            "the path is a folder: pass the history file inside it, such as history.edn",
        )));
    }
    text(BufReader::new(file)).map(read).map_err(cannot)
}

/// Magic numbers of unsupported archive formats.
const UNSUPPORTED_FORMATS: [(&[u8], &str); 6] = [
    (b"\x28\xb5\x2f\xfd", "zstd"),
    (b"\xfd7zXZ\0", "xz"),
    (b"BZh", "bzip2"),
    (b"PK\x03\x04", "zip"),
    (b"7z\xbc\xaf\x27\x1c", "7z"),
    (b"\x04\x22\x4d\x18", "lz4"),
];

/// Offset and value of tar's magic number.
const TAR: (usize, &[u8]) = (257, b"ustar");

const GZIP: &[u8] = b"\x1f\x8b";

/// Decompresses the input and decodes it to UTF-8.
pub fn text(input: impl BufRead + 'static) -> io::Result<Box<dyn BufRead>> {
    let (start, input) = peek(input)?;
    if start.starts_with(GZIP) {
        let (start, unpacked) = peek(BufReader::new(MultiGzDecoder::new(input)))?;
        return decoded(&start, unpacked);
    }
    decoded(&start, input)
}

/// Returns the first bytes, and a reader that still includes them.
fn peek(mut input: impl BufRead) -> io::Result<(Vec<u8>, impl BufRead)> {
    let mut start = Vec::new();
    match input.by_ref().take((TAR.0 + TAR.1.len()) as u64).read_to_end(&mut start) {
        // The start of a truncated gzip file is still usable.
        Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => return Err(error),
        _ => {}
    }
    Ok((start.clone(), Cursor::new(start).chain(input)))
}

fn decoded(start: &[u8], input: impl BufRead + 'static) -> io::Result<Box<dyn BufRead>> {
    let kind = UNSUPPORTED_FORMATS.iter().find(|(magic, _)| start.starts_with(magic)).map(|(_, kind)| *kind);
    let tar = start.get(TAR.0..).is_some_and(|rest| rest == TAR.1).then_some("tar");
    if let Some(kind) = kind.or(tar) {
        return Err(io::Error::other(format!("it is a {kind} file: unpack it first (only gzip is supported)")));
    }
    // Only a byte order mark selects an encoding. Other bytes pass unchanged, and the parser checks that they are
    // UTF-8.
    let decoder = DecodeReaderBytesBuilder::new().utf8_passthru(true).build(input);
    Ok(Box::new(BufReader::new(decoder)))
}
