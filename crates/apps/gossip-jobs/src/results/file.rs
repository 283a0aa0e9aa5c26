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
//!
//! A [`Description`] is stored as such a record too.

use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, ErrorKind, Read, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use flate2::{Crc, CrcWriter};
use gossip_client::{Client, Consistency, RunInfo};
use gossip_common::job::Destination;
use gossip_ctl::failure::Failure;
use sha2::{Digest, Sha256};

use super::description::{self, Description};
use crate::host;

const MAGIC: &[u8; 16] = b"gossip-results 1";
pub(super) const EXTENSION: &str = "results";

const HEADER: usize = 36;
const TRAILER: u64 = 4;
const CHUNK: u64 = 1 << 20;

/// The length of the hash in a folder's name, in bytes.
const HASH: usize = 12;

/// The folder of this run. Its metadata has a random id, so a run that is created again gets another folder.
pub(crate) fn folder(root: &Path, tenant: &str, run: &RunInfo) -> PathBuf {
    let identity = [tenant.as_bytes(), run.run.as_bytes(), &run.metadata].join(&0);
    root.join(name_prefix(&run.run) + &hex::encode(&Sha256::digest(identity)[..HASH]))
}

fn name_prefix(run: &str) -> String {
    let plain = |c: char| if c.is_ascii_alphanumeric() || c == '-' { c } else { '_' };
    run.chars().take(64).map(plain).chain(['-']).collect()
}

/// Whether [`folder`] can return this path for a run of this name.
pub(super) fn may_be_folder_of(path: &Path, run: &str) -> bool {
    let hash = path.file_name().and_then(|name| name.to_str()?.strip_prefix(&name_prefix(run)));
    hash.is_some_and(|hash| hex::decode(hash).is_ok_and(|hash| hash.len() == HASH))
}

/// The items that an output belongs to, and the fence of their command.
#[derive(Debug)]
pub(crate) struct Origin {
    pub(crate) items: Range<u64>,
    pub(crate) fence: u64,
}

#[derive(Debug)]
pub(crate) struct ResultWriter {
    path: PathBuf,
    file: File,
    pub(crate) destination: Destination,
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
        let location = format!("{}:{}", host::name(), folder.canonicalize()?.display());
        let destination = Destination::Folder(u32::from_le_bytes(checksum(location.as_bytes())));
        let writer = ResultWriter { path, file, destination, is_torn: Mutex::new(false) };
        writer.describe(&Description::new(client, &run.run, &super::job_of(&run)?, None))?;
        Ok(writer)
    }

    pub(super) fn folder(&self) -> &Path {
        self.path.parent().expect("the file is in the run's folder")
    }

    pub(super) fn describe(&self, description: &Description) -> Result<(), Failure> {
        let bytes = serde_json::to_vec(description).expect("a description is always serializable");
        let origin = Origin { items: description::ITEMS, fence: 0 };
        let written = self.append(&origin, bytes.len() as u64, |write| write(&bytes)).and_then(|()| self.sync());
        written.map_err(|error| Failure::Internal(format!("cannot store results in {error}")))
    }

    /// Appends a record. `copy` passes the `length` bytes of the output to its argument.
    pub(crate) fn append(
        &self,
        origin: &Origin,
        length: u64,
        copy: impl FnOnce(&mut dyn FnMut(&[u8]) -> io::Result<()>) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut is_torn = self.is_torn.lock().unwrap_or_else(PoisonError::into_inner);
        if std::mem::replace(&mut *is_torn, true) {
            return Err(self.with_path(io::Error::other("an earlier write has failed")));
        }
        let write = || {
            let mut out = BufWriter::new(&self.file);
            let numbers = [origin.items.start, origin.items.end, origin.fence, length].map(u64::to_le_bytes);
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

/// Adds a file's records, up to the first one that is incomplete.
/// A writer may have died there, or may still be writing.
/// After a damaged header, it searches for the next intact one.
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
    // Any other difference is damage, which the records' checksums cover.
    if matches!(magic.strip_prefix(&MAGIC[..MAGIC.len() - 1]), Some([b'2'..=b'9'])) {
        return Err(io::Error::other("the file is from a newer version"));
    }

    let mut header = [0; HEADER];
    while size - offset >= HEADER as u64 + TRAILER {
        reader.read_exact(&mut header)?;
        let (numbers, crc) = header.as_chunks::<8>();
        let [start, end, fence, length] = [0, 1, 2, 3].map(|at| u64::from_le_bytes(numbers[at]));
        if start >= end || checksum(numbers.as_flattened()) != crc {
            reader.seek_relative(1 - HEADER as i64)?;
            offset += 1;
            continue;
        }

        offset += HEADER as u64;
        if length > size - offset - TRAILER {
            break;
        }
        records.push(Record { items: start..end, fence, file: index, bytes: offset..offset + length });
        reader.seek_relative((length + TRAILER).cast_signed())?;
        offset += length + TRAILER;
    }
    Ok(())
}

/// A record's output with a correct checksum. Only its first chunk is held in memory.
pub(super) struct Output<'a> {
    file: &'a File,
    first: Vec<u8>,
    rest: Range<u64>,
}

impl<'a> Output<'a> {
    /// Returns `None` if the output is damaged.
    pub(super) fn verify(file: &'a File, record: &Record) -> io::Result<Option<Output<'a>>> {
        let first = read_chunk(file, record.bytes.clone())?;
        let rest = record.bytes.start + first.len() as u64..record.bytes.end;
        let output = Output { file, first, rest };
        let mut sink = CrcWriter::new(io::sink());
        output.copy_to(&mut sink)?;
        let trailer = read_chunk(file, record.bytes.end..record.bytes.end + TRAILER)?;
        Ok((trailer == sink.crc().sum().to_le_bytes()).then_some(output))
    }

    pub(super) fn starts_with(&self, prefix: &[u8]) -> bool {
        self.first.starts_with(prefix)
    }

    pub(super) fn copy_to(&self, out: &mut dyn Write) -> io::Result<()> {
        out.write_all(&self.first)?;
        for offset in self.rest.clone().step_by(CHUNK as usize) {
            out.write_all(&read_chunk(self.file, offset..self.rest.end)?)?;
        }
        Ok(())
    }

    pub(super) fn to_vec(&self) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.copy_to(&mut bytes).map(|()| bytes)
    }
}

/// Reads at most [`CHUNK`] bytes from the start of a range.
fn read_chunk(file: &File, bytes: Range<u64>) -> io::Result<Vec<u8>> {
    let mut chunk = vec![0; (bytes.end - bytes.start).min(CHUNK) as usize];
    file.read_exact_at(&mut chunk, bytes.start).map(|()| chunk)
}

#[cfg(test)]
mod tests {
    use super::super::stored::Stored;
    use super::*;

    #[test]
    fn damage_anywhere_costs_only_the_records_that_it_touches() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a.results");
        let writer = ResultWriter {
            destination: Destination::Folder(0),
            file: create_durably(&path).unwrap(),
            path: path.clone(),
            is_torn: Mutex::new(false),
        };
        let mut random = fastrand::Rng::with_seed(1);
        let mut written = Vec::new();
        for item in 0..12 {
            let output = vec![item as u8; random.usize(..60)];
            let start = writer.file.metadata().unwrap().len() as usize;
            let origin = Origin { items: item..item + 1, fence: 7 };
            writer.append(&origin, output.len() as u64, |write| write(&output)).unwrap();
            written.push((start..writer.file.metadata().unwrap().len() as usize, (item, output)));
        }
        let original = fs::read(&path).unwrap();
        for start in 0..original.len() {
            let end = original.len().min(start + random.usize(1..80));
            let mut bytes = original.clone();
            bytes[start..end].iter_mut().for_each(|byte| *byte ^= random.u8(128..));
            writer.file.write_all_at(&bytes, 0).unwrap();

            let mut read = Vec::new();
            let stored = Stored::scan(folder.path()).unwrap();
            stored.read(12, &[], |record, output| read.push((record.items.start, output.to_vec().unwrap()))).unwrap();
            let untouched = written.iter().filter(|(place, _)| place.end <= start || end <= place.start);
            assert!(untouched.map(|(_, result)| result).eq(&read), "damage at {start}..{end}");
        }
    }
}
