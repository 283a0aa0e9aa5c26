//! Small text files: the first line is the checksum of the rest, which is JSON.

use std::io::ErrorKind;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::backend::OpenMode;
use crate::dir::DataDir;
use crate::error::{StoreError, cannot};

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
