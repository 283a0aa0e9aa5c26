//! Decompresses a member of a zip archive. The zip crate stops at the declared size, which some writers get wrong.

use ::zip::read::ZipFile;
use ::zip::result::{ZipError, ZipResult};
use ::zip::{CompressionMethod, ZipArchive};
use flate2::CrcReader;
use flate2::read::DeflateDecoder;
use std::io::{self, Read, Seek};

pub(super) struct Member<'a> {
    pub(super) name: Vec<u8>,
    pub(super) declared_size: u64,
    pub(super) content: Checked<'a>,
}

impl<'a> Member<'a> {
    pub(super) fn open(archive: &'a mut ZipArchive<impl Read + Seek>, index: usize) -> ZipResult<Self> {
        let raw = archive.by_index_raw(index)?;
        Ok(Member {
            name: raw.name_raw().to_vec(),
            declared_size: raw.size(),
            content: Checked { checksum: raw.crc32(), content: CrcReader::new(decompress(raw)?) },
        })
    }
}

fn decompress<'a>(raw: ZipFile<'a, impl Read>) -> ZipResult<Box<dyn Read + 'a>> {
    if raw.encrypted() {
        return Err(ZipError::UnsupportedArchive(ZipError::PASSWORD_REQUIRED));
    }
    match raw.compression() {
        CompressionMethod::Stored => Ok(Box::new(raw)),
        // Some writers mark a folder as deflated, and store no stream for it.
        CompressionMethod::Deflated if raw.compressed_size() == 0 => Ok(Box::new(raw)),
        CompressionMethod::Deflated => Ok(Box::new(DeflateDecoder::new(raw))),
        _ => Err(ZipError::UnsupportedArchive("Compression method not supported")),
    }
}

/// Fails at its end if the content has another checksum.
pub(super) struct Checked<'a> {
    content: CrcReader<Box<dyn Read + 'a>>,
    checksum: u32,
}

impl Read for Checked<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.content.read(buffer)?;
        let is_end = length == 0 && !buffer.is_empty();
        if is_end && self.content.crc().sum() != self.checksum {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "Invalid checksum"));
        }
        Ok(length)
    }
}
