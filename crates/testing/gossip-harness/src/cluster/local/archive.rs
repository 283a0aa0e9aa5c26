//! Keeps a node's data folder for the investigation of a failed run.

use std::fs::File;
use std::io;
use std::path::Path;

use anyhow::{Context, Result};
use flate2::Compression;
use flate2::write::GzEncoder;

use super::Node;

impl Node {
    /// Writes the data of this stopped node to `NAME-data.tar.gz` in `folder`. A node that was removed has none.
    ///
    /// # Errors
    /// The data cannot be read, or the archive cannot be written.
    pub fn archive_data(&self, folder: &Path) -> Result<()> {
        if !self.data.exists() {
            return Ok(());
        }
        let path = folder.join(format!("{}-data.tar.gz", self.name));
        archive(&self.data, &path).with_context(|| format!("writing {}", path.display()))
    }
}

fn archive(data: &Path, to: &Path) -> io::Result<()> {
    let mut builder = tar::Builder::new(GzEncoder::new(File::create(to)?, Compression::fast()));
    builder.append_dir_all("data", data)?;
    builder.into_inner()?.finish().map(drop)
}
