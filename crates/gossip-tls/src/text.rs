//! Reads credential files, and decodes them in the encodings that editors and shells produce.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// A system's CA bundle has a few hundred kilobytes, and the grants of 100,000 subjects have a few megabytes.
const MAX_FILE_BYTES: u64 = 16 << 20;

/// Reads a whole file, which may also be a pipe.
///
/// # Errors
/// The file cannot be read, or is too large to hold credentials.
pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut file = File::open(path)?.take(MAX_FILE_BYTES + 1);
    if file.read_to_end(&mut bytes)? as u64 > MAX_FILE_BYTES {
        return Err(io::Error::other(format!("the file has more than {} MiB", MAX_FILE_BYTES >> 20)));
    }
    Ok(bytes)
}

/// Decodes UTF-8, or UTF-16 with a byte order mark, which PowerShell writes. The result has `\n` line endings and no
/// byte order marks, even if several files were concatenated.
///
/// # Errors
/// The file has another encoding.
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    let (_, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    let text = decode_lossy(bytes);
    if is_malformed || text.contains('\0') {
        return Err("the file is not UTF-8 text: save it as UTF-8".into());
    }
    Ok(text)
}

/// Like [`decode`], but replaces invalid bytes, so that the other lines of the file can still be used.
pub fn decode_lossy(bytes: &[u8]) -> String {
    let (text, _, _) = encoding_rs::UTF_8.decode(bytes);
    text.replace('\u{feff}', "").replace("\r\n", "\n").replace('\r', "\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_encodings_and_line_endings_are_decoded() {
        for bytes in
            [&b"a\nb"[..], b"\xef\xbb\xbfa\r\n\xef\xbb\xbfb", b"a\rb", b"\xff\xfea\0\n\0b\0", b"\xfe\xff\0a\0\n\0b"]
        {
            assert_eq!(decode(bytes).as_deref(), Ok("a\nb"), "{bytes:?}");
        }
        for bytes in [&b"m\xfcller"[..], b"a\0b\0", b"\xff\xfea"] {
            assert!(decode(bytes).unwrap_err().contains("UTF-8"), "{bytes:?}");
        }
    }
}
