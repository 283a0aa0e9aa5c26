//! Small text files: the first line is the checksum of the rest, which is JSON.

use std::io::ErrorKind;
use std::sync::{Arc, Mutex, PoisonError};

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::backend::OpenMode;
use crate::dir::DataDir;
use crate::error::{StoreError, cannot};

/// A file whose value is also in memory. Readers run on the node's async threads, so they never wait for the disk.
#[derive(Debug)]
pub(crate) struct CachedFile<T> {
    dir: DataDir,
    name: &'static str,
    durable: Mutex<Arc<T>>,
    /// Locked for the whole of an update.
    writer: Mutex<()>,
}

impl<T: Clone + PartialEq + Serialize> CachedFile<T> {
    /// `value` must already be durable.
    pub(crate) fn new(dir: &DataDir, name: &'static str, value: T) -> Self {
        CachedFile { dir: dir.clone(), name, durable: Mutex::new(Arc::new(value)), writer: Mutex::new(()) }
    }

    /// The newest durable value.
    pub(crate) fn get(&self) -> Arc<T> {
        Arc::clone(&self.durable.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Applies `change`, and writes the file if the value has changed. After an error, readers keep the old value.
    pub(crate) fn update<R>(&self, change: impl FnOnce(&mut T) -> R) -> Result<R, StoreError> {
        let _writer = self.writer.lock().unwrap_or_else(PoisonError::into_inner);
        let old = self.get();
        let mut new = T::clone(&old);
        let result = change(&mut new);

        if new != *old {
            write(&self.dir, self.name, &new)?;
            *self.durable.lock().unwrap_or_else(PoisonError::into_inner) = Arc::new(new);
        }
        Ok(result)
    }
}

/// Reads the file `name`. Returns `None` if it does not exist.
pub(crate) fn read<T: DeserializeOwned>(dir: &DataDir, name: &str) -> Result<Option<T>, StoreError> {
    let path = dir.join(name);
    let damaged = |why: &str| StoreError::Damaged(format!("{}: {why}", path.display()));
    let text = match dir.backend.read(&path) {
        Ok(bytes) => String::from_utf8(bytes).map_err(|_| damaged("it is not valid UTF-8"))?,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(StoreError::Foreign(format!("cannot read {}: {error}", path.display()))),
    };
    let (sum, body) = text.split_once('\n').ok_or_else(|| damaged("it has no checksum"))?;
    if sum != checksum(body) {
        return Err(damaged("its checksum does not match"));
    }
    serde_json::from_str(body).map(Some).map_err(|e| damaged(&e.to_string()))
}

/// Replaces the file `name` atomically and durably.
pub(crate) fn write<T: Serialize>(dir: &DataDir, name: &str, value: &T) -> Result<(), StoreError> {
    let path = dir.join(name);
    let temporary = dir.join(&format!("{name}.new"));
    let body = serde_json::to_string_pretty(value).expect("the value is always serializable");
    let replace = || {
        let file = dir.backend.open(&temporary, OpenMode::Truncate)?;
        file.write_at(format!("{}\n{body}", checksum(&body)).as_bytes(), 0)?;
        file.sync()?;
        dir.backend.rename(&temporary, &path)
    };
    replace().map_err(cannot("write", &path))?;
    dir.sync_dir(&dir.path)
}

fn checksum(body: &str) -> String {
    format!("{:08x}", crc32fast::hash(body.as_bytes()))
}
