//! Checks the container images that are stored as separate files of a source.

use crate::image::{self, Files, Image, MAX_MANIFEST};
use crate::item::{Item, Key};
use crate::source::{Content, Source, Stream};
use std::io::{self, Read};

/// If the item is the top-level manifest of an incomplete image, reports it as unscanned.
pub(super) fn check(source: &dyn Source, item: &mut Item) {
    if !image::is_top_manifest(&item.key.0) {
        return;
    }
    let files = SourceFiles(source);
    let Some(image) = std::str::from_utf8(&item.key.0).ok().and_then(|path| Image::open(&files, path)) else { return };
    // The result depends on other files, so the next scan must not reuse it.
    item.version = None;
    if item.skipped.is_none() && image.has_other_files(&files) {
        item.skipped = image.check(&files).err().map(|error| error.to_string());
    }
}

struct SourceFiles<'a>(&'a dyn Source);

impl SourceFiles<'_> {
    fn open(&self, path: &str) -> io::Result<Stream> {
        match self.0.open_key(&Key(path.into()))? {
            Content::File(stream, _) => Ok(stream),
            Content::Changes(_) => Err(io::ErrorKind::NotFound.into()),
        }
    }
}

impl Files for SourceFiles<'_> {
    fn size(&self, path: &str) -> io::Result<u64> {
        Ok(self.open(path)?.size)
    }

    fn read_manifest(&self, path: &str) -> io::Result<Vec<u8>> {
        let mut content = Vec::new();
        self.open(path)?.reader.take(MAX_MANIFEST).read_to_end(&mut content)?;
        Ok(content)
    }
}
