//! Reads the result files of one job.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::{Path, PathBuf};

use gossip_ctl::failure::Failure;

use super::description::{self, Description};
use super::file::{self, Output, Record};
use super::{merged, select, unreadable};

/// The index of a job's folder.
#[derive(Debug)]
pub(super) struct Stored {
    pub(super) folder: PathBuf,
    paths: Vec<PathBuf>,
    pub(super) records: Vec<Record>,
    descriptions: Vec<Record>,
}

#[derive(Debug)]
pub(super) struct Found {
    /// The items with a result, as sorted ranges with gaps between them.
    pub(super) intact: Vec<Range<u64>>,
    /// Names the first damaged result.
    pub(super) damage: Option<String>,
}

impl Stored {
    /// A folder that does not exist has no records.
    pub(super) fn scan(folder: &Path) -> Result<Stored, Failure> {
        let mut paths = list(folder)?;
        paths.retain(|path| path.extension().is_some_and(|extension| extension == file::EXTENSION));
        let mut records = Vec::new();
        for (index, path) in paths.iter().enumerate() {
            file::scan(path, index, &mut records).map_err(unreadable(path))?;
        }
        let descriptions = records.extract_if(.., |record| record.items == description::ITEMS).collect();
        Ok(Stored { folder: folder.into(), paths, records, descriptions })
    }

    /// The intact descriptions, oldest first.
    pub(super) fn descriptions(&self) -> Result<Vec<Description>, Failure> {
        let mut found: Vec<Description> = Vec::new();
        self.visit(&self.descriptions, |_, output| {
            found.extend(output.to_vec().ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()));
        })?;
        found.sort_by_key(|description| description.written_ms);
        Ok(found)
    }

    /// Passes the result of each of the first `items` items to `each`, in input order. Damaged results are left out.
    pub(super) fn read(
        mut self,
        items: u64,
        excluded: &[Range<u64>],
        each: impl FnMut(&Record, &Output<'_>),
    ) -> Result<Found, Failure> {
        let mut records = std::mem::take(&mut self.records);
        records.retain(|record| record.items.end <= items);
        self.visit(&select::select(records, excluded), each)
    }

    fn visit(&self, records: &[Record], mut each: impl FnMut(&Record, &Output<'_>)) -> Result<Found, Failure> {
        let mut intact = Vec::new();
        let mut damage = None;
        for records in records.chunk_by(|a, b| a.file == b.file) {
            let path = &self.paths[records[0].file];
            let file = File::open(path).map_err(unreadable(path))?;
            for record in records {
                if let Some(output) = Output::verify(&file, record).map_err(unreadable(path))? {
                    each(record, &output);
                    intact.push(record.items.clone());
                } else if damage.is_none() {
                    let item = record.items.start + 1;
                    damage = Some(format!("In {}, the result of item {item} is damaged.", path.display()));
                }
            }
        }
        Ok(Found { intact: merged(intact), damage })
    }
}

/// The sorted entries of a folder, without the hidden ones that some file systems and copy programs add.
pub(super) fn list(folder: &Path) -> Result<Vec<PathBuf>, Failure> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(unreadable(folder))?,
    };
    let paths: io::Result<Vec<_>> = entries.map(|entry| Ok(entry?.path())).collect();
    let mut paths = paths.map_err(unreadable(folder))?;
    paths.retain(|path| path.file_name().is_some_and(|name| !name.as_encoded_bytes().starts_with(b".")));
    paths.sort_unstable();
    Ok(paths)
}
