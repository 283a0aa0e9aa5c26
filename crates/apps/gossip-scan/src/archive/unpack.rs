//! Compressed streams. Concatenated streams are read as one, as in logs that were compressed day by day.

use bzip2::read::MultiBzDecoder;
use flate2::read::{MultiGzDecoder, ZlibDecoder};
use lzma_rust2::XzReader;
use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};
use std::io::{self, BufRead, BufReader, Read};

/// The xz decoder's memory limit, which is more than `xz -9` needs. The zstd decoder has the same limit built in.
const MAX_MEMORY_KIB: u32 = 128 << 10;

#[derive(Clone, Copy, Debug)]
pub(super) enum Packing {
    Gzip,
    Zlib,
    Bzip2,
    Xz,
    Zstd,
}

pub(super) fn unpack<'a>(packing: Packing, content: &'a mut dyn Read) -> Box<dyn Read + 'a> {
    match packing {
        Packing::Gzip => Box::new(MultiGzDecoder::new(content)),
        Packing::Zlib => Box::new(ZlibDecoder::new(content)),
        Packing::Bzip2 => Box::new(MultiBzDecoder::new(content)),
        Packing::Xz => Box::new(XzReader::new_mem_limit(BufReader::new(content), true, MAX_MEMORY_KIB)),
        Packing::Zstd => Box::new(Zstd { content: BufReader::new(content), frame: FrameDecoder::new() }),
    }
}

/// Reads concatenated frames.
struct Zstd<R: Read> {
    content: BufReader<R>,
    frame: FrameDecoder,
}

impl<R: Read> Zstd<R> {
    /// Starts the next frame. Returns whether there is one.
    fn next_frame(&mut self) -> io::Result<bool> {
        while !self.content.fill_buf()?.is_empty() {
            match self.frame.reset(&mut self.content) {
                Ok(()) => return Ok(true),
                // A skippable frame holds only metadata.
                Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame { length, .. })) => {
                    io::copy(&mut self.content.by_ref().take(length.into()), &mut io::sink())?;
                }
                Err(error) => return Err(io::Error::other(error)),
            }
        }
        Ok(false)
    }
}

impl<R: Read> Read for Zstd<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.frame.can_collect() == 0 {
            if self.frame.is_finished() {
                if !self.next_frame()? {
                    return Ok(0);
                }
            } else {
                let some = BlockDecodingStrategy::UptoBlocks(1);
                self.frame.decode_blocks(&mut self.content, some).map_err(io::Error::other)?;
            }
        }
        self.frame.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::item::from_hex;

    /// The word `text`, compressed by each program.
    const PACKED: [(Packing, &str); 4] = [
        (Packing::Gzip, "1f8b08000000000002032b49ad280100c7a78b3b04000000"),
        (Packing::Bzip2, "425a6839314159265359cb28d32d0000008180020004402000219819832c2ee48a70a1219651a65a"),
        (
            Packing::Xz,
            "fd377a585a000004e6d6b4460200210116000000742fe5a3010003746578740055cde833ff4a0c1700011c046f2c9cc11fb6f37d010000000004595a",
        ),
        (Packing::Zstd, "28b52ffd04582100007465787452afcc88"),
    ];

    #[test]
    fn concatenated_streams_are_read_as_one() {
        for (packing, packed) in PACKED {
            let packed = from_hex(packed).expect("hex");
            let read = |bytes: &[u8]| io::read_to_string(unpack(packing, &mut &bytes[..]));
            assert_eq!(read(&packed).expect("one"), "text", "{packing:?}");
            assert_eq!(read(&packed.repeat(3)).expect("three"), "texttexttext", "{packing:?}");
            assert!(read(&packed[..packed.len() - 9]).is_err(), "{packing:?}");
        }
        // A skippable zstd frame.
        let packed = [&b"\x50\x2a\x4d\x18\x04\0\0\0note"[..], &from_hex(PACKED[3].1).expect("hex")].concat();
        assert_eq!(io::read_to_string(unpack(Packing::Zstd, &mut &packed[..])).expect("one"), "text");
    }
}
