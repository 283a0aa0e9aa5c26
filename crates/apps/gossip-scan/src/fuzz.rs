//! Entry points for the fuzz targets.

use crate::engine::Scanner;
use crate::rules::FileContext;
use crate::text::{self, Parts};
use crate::{archive, decode};
use std::io::{self, Read};

/// The start of each file inside `content`.
pub fn unpack(mut content: &[u8]) -> io::Result<String> {
    let (size, mut files) = (content.len() as u64, Vec::new());
    archive::open(&mut content, size, 3, &mut |_, file| file.take(64 << 10).read_to_end(&mut files).map(drop))?;
    Ok(text::readable(&files).into_owned())
}

/// The number of hits that only decoding reveals.
pub fn decoded_hits(scanner: &mut Scanner<'_>, content: &[u8]) -> io::Result<usize> {
    let (place, mut count) = (FileContext::file("file"), 0);
    let mut parts = Parts::new(content, content.len() as u64)?;
    while let Some(part) = parts.next_part()? {
        let mut plain = scanner.scan(place, &part);
        count += decode::scan(scanner, place, &part, &mut plain).len();
    }
    Ok(count)
}
