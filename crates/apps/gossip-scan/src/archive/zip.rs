//! Zip archives, including JAR and DOCX files, and archives that follow a launch script or a program.

mod member;

use super::inventory::Inventory;
use super::{Limited, Position, Walker, member_name};
use ::zip::ZipArchive;
use member::Member;
use memchr::memmem;
use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::os::unix::fs::FileExt;

const MEMBER_SIGNATURE: &[u8; 4] = b"PK\x03\x04";
const END_SIGNATURE: &[u8; 4] = b"PK\x05\x06";
/// The length of the end record, without its comment.
const END_LENGTH: usize = 22;
/// The maximum distance from the start of the central directory to search for the end record.
const MAX_DIRECTORY: u64 = 64 << 20;

impl Walker<'_> {
    pub(super) fn zip(&mut self, content: &mut dyn Read, at: Position<'_>) -> io::Result<()> {
        // The zip directory is at the end, so reading requires a seekable file.
        let mut file = tempfile::tempfile()?;
        io::copy(content, &mut file)?;
        let outcome = ZipArchive::new(BufReader::new(&file)).map(|archive| {
            let directory = archive.central_directory_start();
            self.zip_members(archive, &file, at).and(self.after_directory(&file, directory, at))
        });
        outcome.unwrap_or_else(|error| {
            // The directory is damaged. Members can still be read in order, up to the damage.
            file.rewind()?;
            let mut stream = BufReader::new(&file);
            while let Ok(Some(entry)) = ::zip::read::read_zipfile_from_stream(&mut stream) {
                let name = entry.name_raw().to_vec();
                self.member(&mut Limited { content: entry, budget: self.budget }, at, &name);
            }
            Err(error.into())
        })
    }

    fn zip_members(
        &mut self,
        mut archive: ZipArchive<BufReader<&File>>,
        file: &File,
        at: Position<'_>,
    ) -> io::Result<()> {
        let mut inventory = Inventory::default();
        for index in 0..archive.len() {
            let name = archive.name_for_index(index).and_then(Result::ok).unwrap_or_default().into_owned();
            match Member::open(&mut archive, index) {
                Ok(member) => {
                    let mut content = Limited { content: member.content, budget: self.budget };
                    self.listed_member(&mut content, at, &member.name, member.declared_size, &mut inventory);
                }
                Err(error) => self.check(&member_name(at, name.as_bytes()), Err(error.into())),
            }
        }
        self.check_images(at, &inventory);
        // If several members have the same name, the zip crate exposes only the last.
        match end_record(file)? {
            Some(end) if end.members != u16::MAX && usize::from(end.members) > archive.len() => {
                Err(io::Error::other("several members have the same name, and only the last was read"))
            }
            _ => Ok(()),
        }
    }

    /// Scans the data that was appended to an archive.
    fn after_directory(&mut self, mut file: &File, directory: u64, at: Position<'_>) -> io::Result<()> {
        let mut bytes = Vec::new();
        file.seek(SeekFrom::Start(directory))?;
        file.take(MAX_DIRECTORY).read_to_end(&mut bytes)?;
        let end = memmem::find(&bytes, END_SIGNATURE).map(|start| directory + (start + END_LENGTH) as u64);
        if let Some(end) = end.filter(|end| *end < directory + bytes.len() as u64) {
            file.seek(SeekFrom::Start(end))?;
            self.member(&mut file, at, b"(trailing data)");
        }
        Ok(())
    }

    /// Visits a file of no known format, and then the zip archive at its end, if it has one.
    pub(super) fn plain(&mut self, content: &mut dyn Read, at: Position<'_>) -> io::Result<()> {
        let mut watched = CopyFromSignature { content, position: 0, tail: [0; 3], copy: None };
        (self.visit)(at.name, &mut watched)?;
        let Some(file) = watched.copy else { return Ok(()) };
        let Some(end) = end_record(&file)? else { return Ok(()) };
        match ZipArchive::new(BufReader::new(&file)) {
            Ok(_) if at.depth >= self.max_depth => Err(self.too_deep()),
            Ok(archive) => self.zip_members(archive, &file, at),
            Err(error) if end.is_last => Err(error.into()),
            // Not a zip archive after all: executables that handle zip files contain both signatures.
            Err(_) => Ok(()),
        }
    }
}

struct EndRecord {
    members: u16,
    /// Whether the end record and its comment are the last bytes of the file.
    is_last: bool,
}

fn end_record(mut file: &File) -> io::Result<Option<EndRecord>> {
    let mut tail = Vec::new();
    file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(END_LENGTH as u64 + u64::from(u16::MAX))))?;
    file.read_to_end(&mut tail)?;
    let record = memmem::rfind(&tail, END_SIGNATURE).map(|start| &tail[start..]);
    Ok(record.filter(|record| record.len() >= END_LENGTH).map(|record| {
        let field = |offset: usize| u16::from_le_bytes([record[offset], record[offset + 1]]);
        EndRecord { members: field(10), is_last: record.len() == END_LENGTH + usize::from(field(20)) }
    }))
}

/// Passes content through. From the first member signature on, it also copies the content to the same offset in a sparse file.
struct CopyFromSignature<'a> {
    content: &'a mut dyn Read,
    position: u64,
    /// The last three bytes before `position`, kept because a signature can span two reads.
    tail: [u8; 3],
    copy: Option<File>,
}

impl Read for CopyFromSignature<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.content.read(buffer)?;
        let read = &buffer[..length];
        if self.copy.is_none() {
            let spans =
                |split| self.tail.ends_with(&MEMBER_SIGNATURE[..split]) && read.starts_with(&MEMBER_SIGNATURE[split..]);
            // The byte 3 is rare in text, which makes this search fast.
            if (1..4).any(spans)
                || (memchr::memchr(3, read).is_some() && memmem::find(read, MEMBER_SIGNATURE).is_some())
            {
                let file = self.copy.insert(tempfile::tempfile()?);
                let known = self.position.min(3);
                file.write_all_at(&self.tail[3 - known as usize..], self.position - known)?;
            }
            for byte in &read[length.saturating_sub(3)..] {
                self.tail = [self.tail[1], self.tail[2], *byte];
            }
        }
        if let Some(file) = &self.copy {
            file.write_all_at(read, self.position)?;
        }
        self.position += length as u64;
        Ok(length)
    }
}
