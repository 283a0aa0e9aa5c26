//! The files of `--results DIR`.
//!
//! Each creation of a run has a folder in DIR, and each worker process appends to a file of its own there. So no writer
//! can damage another's results. A file is [`MAGIC`] followed by records, one for each successful command:
//!
//! | bytes | content, little-endian |
//! |---|---|
//! | 4 × 8 | the first position, the end position, the fence, and the output's length |
//! | 4 | their CRC-32 |
//! | length | the output |
//! | 4 | its CRC-32 |

use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, ErrorKind, Read, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use flate2::Crc;
use gossip_client::{Client, Consistency, RunInfo};
use sha2::{Digest, Sha256};

use crate::failure::Failure;

const MAGIC: &[u8; 16] = b"gossip-results 1";
pub(super) const EXTENSION: &str = "results";

const HEADER: usize = 36;
const TRAILER: u64 = 4;
const CHUNK: u64 = 1 << 20;

/// The folder of this run. Its metadata has a random id, so a run that is created again gets another folder.
pub(super) fn folder(root: &Path, tenant: &str, run: &RunInfo) -> PathBuf {
    let identity = [tenant.as_bytes(), run.run.as_bytes(), &run.metadata].join(&0);
    let plain = |c: char| if c.is_ascii_alphanumeric() || c == '-' { c } else { '_' };
    let name: String = run.run.chars().take(64).map(plain).collect();
    root.join(format!("{name}-{}", hex::encode(&Sha256::digest(identity)[..12])))
}

/// The items that an output belongs to, and the fence of their command.
#[derive(Debug)]
pub(crate) struct Origin {
    pub(crate) items: Range<u64>,
    pub(crate) fence: Option<u64>,
}

#[derive(Debug)]
pub(crate) struct ResultWriter {
    path: PathBuf,
    file: File,
    /// Set while a record is incomplete. A reader stops there, so nothing may follow it.
    is_torn: Mutex<bool>,
}

impl ResultWriter {
    pub(crate) async fn create(client: &Client, run: &str, root: &Path) -> Result<ResultWriter, Failure> {
        let run = client.get_run(run, Consistency::Linearizable).await?.value;
        let folder = folder(root, &client.options().tenant, &run);
        let path = folder.join(format!("{}.{EXTENSION}", client.op_id()));
        let file = create_durably(&path)
            .map_err(|error| Failure::Usage(format!("cannot store results in {}: {error}", root.display())))?;
        Ok(ResultWriter { path, file, is_torn: Mutex::new(false) })
    }

    /// Appends a record. `copy` passes the `length` bytes of the output to its argument.
    pub(crate) fn append(
        &self,
        origin: &Origin,
        length: u64,
        copy: impl FnOnce(&mut dyn FnMut(&[u8]) -> io::Result<()>) -> io::Result<()>,
    ) -> io::Result<()> {
        let fence = origin.fence.ok_or_else(|| io::Error::other("--results needs nodes of version 0.2 or newer"))?;
        let mut is_torn = self.is_torn.lock().unwrap_or_else(PoisonError::into_inner);
        if std::mem::replace(&mut *is_torn, true) {
            return Err(self.with_path(io::Error::other("an earlier write has failed")));
        }
        let write = || {
            let mut out = BufWriter::new(&self.file);
            let numbers = [origin.items.start, origin.items.end, fence, length].map(u64::to_le_bytes);
            out.write_all(numbers.as_flattened())?;
            out.write_all(&checksum(numbers.as_flattened()))?;
            let mut crc = Crc::new();
            copy(&mut |chunk| {
                crc.update(chunk);
                out.write_all(chunk)
            })?;
            out.write_all(&crc.sum().to_le_bytes())?;
            out.flush()
        };
        write().map_err(|error| self.with_path(error))?;
        *is_torn = false;
        Ok(())
    }

    pub(crate) fn sync(&self) -> io::Result<()> {
        self.file.sync_data().map_err(|error| self.with_path(error))?;
        // Writes to a deleted file succeed.
        fs::metadata(&self.path).map(drop).map_err(|error| self.with_path(error))
    }

    fn with_path(&self, error: io::Error) -> io::Error {
        io::Error::other(format!("{}: {error}", self.path.display()))
    }
}

fn create_durably(path: &Path) -> io::Result<File> {
    let path = std::path::absolute(path)?;
    let folders: Vec<_> = path.ancestors().skip(1).collect();
    // Another worker may just have created the run's folder or DIR, so their parents are always synced.
    let changed = folders.iter().take_while(|folder| !folder.exists()).count().max(2) + 1;
    fs::create_dir_all(path.parent().unwrap_or(&path))?;
    let mut file = File::create_new(&path)?;
    file.write_all(MAGIC)?;
    for folder in folders.iter().take(changed) {
        match File::open(folder).and_then(|folder| folder.sync_all()) {
            // Some file systems cannot sync a folder, and DIR's parent need not be readable.
            Err(error)
                if matches!(
                    error.kind(),
                    ErrorKind::InvalidInput | ErrorKind::Unsupported | ErrorKind::PermissionDenied
                ) => {}
            outcome => outcome?,
        }
    }
    Ok(file)
}

fn checksum(bytes: &[u8]) -> [u8; 4] {
    let mut crc = Crc::new();
    crc.update(bytes);
    crc.sum().to_le_bytes()
}

/// A stored output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) items: Range<u64>,
    pub(super) fence: u64,
    /// The index of its file, and the output's place there.
    pub(super) file: usize,
    pub(super) bytes: Range<u64>,
}

/// Adds a file's records, up to the first one that is incomplete. A writer may have died there, or may still be writing.
pub(super) fn scan(path: &Path, index: usize, records: &mut Vec<Record>) -> io::Result<()> {
    let file = File::open(path)?;
    let size = file.metadata()?.len();
    let mut reader = BufReader::new(file);
    let mut offset = MAGIC.len() as u64;
    if size < offset {
        return Ok(());
    }
    let mut magic = [0; MAGIC.len()];
    reader.read_exact(&mut magic)?;
    // After a power loss, a file that was never synced may contain zeros.
    if magic != *MAGIC && magic != [0; MAGIC.len()] {
        return Err(io::Error::other("the file is damaged, or from a newer version"));
    }
    let mut header = [0; HEADER];
    while size - offset >= HEADER as u64 + TRAILER {
        reader.read_exact(&mut header)?;
        offset += HEADER as u64;
        let (numbers, crc) = header.as_chunks::<8>();
        let [start, end, fence, length] = [0, 1, 2, 3].map(|at| u64::from_le_bytes(numbers[at]));
        if checksum(numbers.as_flattened()) != crc || start >= end || length > size - offset - TRAILER {
            break;
        }
        records.push(Record { items: start..end, fence, file: index, bytes: offset..offset + length });
        reader.seek_relative((length + TRAILER).cast_signed())?;
        offset += length + TRAILER;
    }
    Ok(())
}

/// Passes a record's output to `write`, in chunks. The checksum is verified before the last chunk is passed on.
pub(super) fn read<E>(
    file: &File,
    record: &Record,
    failed: impl Fn(io::Error) -> E,
    mut write: impl FnMut(&[u8]) -> Result<(), E>,
) -> Result<(), E> {
    let mut crc = Crc::new();
    let mut offset = record.bytes.start;
    loop {
        let length = (record.bytes.end - offset).min(CHUNK);
        let mut buffer = vec![0; (length + TRAILER) as usize];
        file.read_exact_at(&mut buffer, offset).map_err(&failed)?;
        let (chunk, trailer) = buffer.split_at(length as usize);
        crc.update(chunk);
        offset += length;
        if offset < record.bytes.end {
            write(chunk)?;
        } else if crc.sum().to_le_bytes() == trailer {
            return write(chunk);
        } else {
            return Err(failed(io::Error::other(format!("the result of item {} is damaged", record.items.start + 1))));
        }
    }
}
