//! Recognizes archive and compression formats by their first bytes.

use super::tar;
use super::unpack::Packing;
use flate2::{Decompress, FlushDecompress};

#[derive(Clone, Copy, Debug)]
pub(super) enum Format {
    Compressed(Packing),
    Tar,
    Zip,
    /// An `ar` archive, including Debian packages.
    Ar,
    Pdf,
    Unsupported(&'static str),
}

/// Formats that may contain text, but are not supported.
const UNSUPPORTED: &[(&[u8], &str)] = &[
    (b"7z\xbc\xaf\x27\x1c", "7z"),
    (b"Rar!\x1a\x07", "rar"),
    (b"\x04\x22\x4d\x18", "lz4"),
    (b"\x02\x21\x4c\x18", "lz4"),
    (b"LZIP\x01", "lzip"),
    (b"\x89LZO\0", "lzop"),
    (b"\x1f\x9d\x90", "compress"),
    (b"\xff\x06\0\0sNaPpY", "snappy"),
    (b"\x82SNAPPY\0", "snappy"),
    (b"MSCF\0\0\0\0", "cab"),
    (b"MSWIM\0\0\0", "wim"),
    (b"ITSF\x03\0\0\0", "chm"),
    (b"\xed\xab\xee\xdb", "rpm"),
    (b"xar!\0", "xar"),
    (b"hsqs", "squashfs"),
    (b"QFI\xfb", "qcow"),
    (b"070701", "cpio"),
    (b"070702", "cpio"),
    (b"070707", "cpio"),
    (b"PAR1\x15", "Parquet"),
    (b"Obj\x01", "Avro"),
    (b"PGDMP\x01", "pg_dump"),
    (b"PACK\0\0\0\x02", "git pack-objects"),
];

/// The first bytes of [`UNSUPPORTED`]. Detection also runs for every identifier that is long enough to be base64.
const STARTS_UNSUPPORTED: [bool; 256] = {
    let mut starts = [false; 256];
    let mut index = 0;
    while index < UNSUPPORTED.len() {
        starts[UNSUPPORTED[index].0[0] as usize] = true;
        index += 1;
    }
    starts
};

impl Format {
    pub(super) fn detect(head: &[u8]) -> Option<Self> {
        let is_binary = || {
            head.iter().any(|byte| *byte < b'\t')
                || std::str::from_utf8(head).is_err_and(|error| error.error_len().is_some())
        };
        Some(match head {
            // Checked first, because a tar file starts with a member's name, which can be anything.
            _ if tar::is_header(head) => Self::Tar,
            [0x1f, 0x8b, 8, ..] => Self::Compressed(Packing::Gzip),
            [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => Self::Compressed(Packing::Zstd),
            [0xfd, b'7', b'z', b'X', b'Z', 0, ..] => Self::Compressed(Packing::Xz),
            [b'B', b'Z', b'h', b'1'..=b'9', 0x31, 0x41, 0x59, 0x26, ..] => Self::Compressed(Packing::Bzip2),
            [0x78, 0x01 | 0x5e | 0x9c | 0xda, ..] if is_binary() && inflates(head) => Self::Compressed(Packing::Zlib),
            [b'P', b'K', 3, 4, ..] => Self::Zip,
            [0x5d, 0, 0, _, _, size @ ..] if size.starts_with(&[0xff; 8]) => Self::Unsupported("lzma"),
            _ if head.starts_with(b"!<arch>\n") => Self::Ar,
            _ if head.trim_ascii_start().starts_with(b"%PDF-") => Self::Pdf,
            _ if head.starts_with(b"# v2 git bundle\n") || head.starts_with(b"# v3 git bundle\n") => {
                Self::Unsupported("git bundle")
            }
            // Recognize a tar file even if its first header is damaged.
            _ if head.get(257..262) == Some(b"ustar") && is_binary() => Self::Tar,
            [first, ..] if STARTS_UNSUPPORTED[usize::from(*first)] => {
                Self::Unsupported(UNSUPPORTED.iter().find(|(magic, _)| head.starts_with(magic) && is_binary())?.1)
            }
            _ => return None,
        })
    }
}

/// zlib's header has only two bytes, so the data after it must be valid too.
fn inflates(head: &[u8]) -> bool {
    Decompress::new(true).decompress(head, &mut [0; 4 << 10], FlushDecompress::None).is_ok()
}
