//! The simulated file system that backs the scanner's page store.

use std::io;
use std::path::Path;

use gossip_scan::store::{FileSystem, NewFile};
use gossip_storage::backend::{Backend, File, OpenMode};
use gossip_testkit::disk::SimFs;

#[derive(Debug)]
pub(super) struct FileServer(pub(super) SimFs);

struct Written(Box<dyn File>);

impl NewFile for Written {
    fn sync(&self) -> io::Result<()> {
        self.0.sync()
    }
}

impl FileSystem for FileServer {
    fn create_dir(&self, path: &Path, _mode: u32) -> io::Result<()> {
        self.0.create_dir(path)
    }

    fn create(&self, path: &Path, content: &[u8]) -> io::Result<Box<dyn NewFile>> {
        let file = self.0.open(path, OpenMode::New)?;
        file.write_at(content, 0)?;
        Ok(Box::new(Written(file)))
    }

    fn read(&self, path: &Path, limit: u64) -> io::Result<Vec<u8>> {
        let mut content = self.0.read(path)?;
        content.truncate(usize::try_from(limit).unwrap_or(usize::MAX));
        Ok(content)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        Ok(self.0.list(path)?.iter().map(|name| name.to_string_lossy().into_owned()).collect())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.0.remove(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.0.sync_dir(path)
    }

    fn random(&self) -> u64 {
        self.0.random()
    }
}
