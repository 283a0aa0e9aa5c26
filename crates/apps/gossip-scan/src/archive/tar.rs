//! Tar archives, including sparse members, concatenated archives, and the members after a damaged header.

use super::inventory::Inventory;
use super::{Limited, Position, Walker};
use std::io::{self, Cursor, Read};

const BLOCK: usize = 512;

/// Whether a block is a header with a valid checksum.
pub(super) fn is_header(block: &[u8]) -> bool {
    const CHECKSUM: std::ops::Range<usize> = 148..156;
    let Some(block) = block.get(..BLOCK) else { return false };
    let digits = std::str::from_utf8(&block[CHECKSUM]).unwrap_or_default().trim_matches([' ', '\0']);
    let byte = |(index, byte): (usize, &u8)| u32::from(if CHECKSUM.contains(&index) { b' ' } else { *byte });
    u32::from_str_radix(digits, 8).is_ok_and(|checksum| checksum == block.iter().enumerate().map(byte).sum::<u32>())
}

impl Walker<'_> {
    pub(super) fn tar(&mut self, content: &mut dyn Read, at: Position<'_>) -> io::Result<()> {
        let mut header = Vec::new();
        let mut inventory = Inventory::default();
        while let Err(error) = self.tar_members(&mut Cursor::new(header).chain(&mut *content), at, &mut inventory) {
            self.check(at.name, Err(io::Error::other(format!("the tar archive is damaged: {}", cause(&error)))));
            let mut gap = UntilHeader { content: &mut *content, block: Cursor::default(), header: Vec::new() };
            (self.visit)(at.name, &mut gap)?;
            io::copy(&mut gap, &mut io::sink())?;
            header = gap.header;
            if header.is_empty() {
                break;
            }
        }
        self.check_images(at, &inventory);
        Ok(())
    }

    fn tar_members(&mut self, content: &mut dyn Read, at: Position<'_>, inventory: &mut Inventory) -> io::Result<()> {
        // The limit only counts the bytes that are read.
        let mut archive = ::tar::Archive::new(content.take(u64::MAX));
        archive.set_ignore_zeros(true);
        let mut end = 0;
        let outcome = self.tar_entries(&mut archive, at, inventory, &mut end);
        match (u64::MAX - archive.into_inner().limit()).checked_sub(end) {
            // Some programs omit the padding of the last member, such as `umoci insert`.
            Some(0) if !end.is_multiple_of(BLOCK as u64) => return Ok(()),
            // Other programs omit the end marker. In a compressed stream, the checksum shows that nothing was truncated.
            Some(rest) if rest < BLOCK as u64 && at.layers == 0 && outcome.is_ok() => {
                self.check(at.name, Err(io::Error::other("the tar archive is truncated: it has no end marker")));
            }
            _ => {}
        }
        outcome
    }

    /// Sets `end` to the offset after the content of the last member.
    fn tar_entries(
        &mut self,
        archive: &mut ::tar::Archive<impl Read>,
        at: Position<'_>,
        inventory: &mut Inventory,
        end: &mut u64,
    ) -> io::Result<()> {
        for entry in archive.entries()? {
            let mut entry = entry?;
            let name = entry.path_bytes().into_owned();
            let kind = entry.header().entry_type();
            let size = entry.size();
            *end = entry.raw_file_position().saturating_add(if kind.is_gnu_sparse() {
                entry.header().entry_size()?
            } else {
                size
            });
            if kind.is_gnu_sparse() {
                self.listed_member(
                    &mut Limited { content: entry, budget: self.sparse_budget },
                    at,
                    &name,
                    size,
                    inventory,
                );
            } else if let Some(target) = entry.link_name_bytes().filter(|_| size == 0) {
                inventory.add_link(&name, &target, kind.is_symlink());
            } else {
                self.listed_member(&mut entry, at, &name, size, inventory);
            }
        }
        Ok(())
    }
}

/// The tar crate appends the bytes of an invalid header to its message. They may be part of a secret.
fn cause(error: &io::Error) -> String {
    error.to_string().split(':').next().unwrap_or_default().to_owned()
}

/// Reads the blocks before the next valid header.
struct UntilHeader<'a> {
    content: &'a mut dyn Read,
    block: Cursor<Vec<u8>>,
    /// The header, once it is found.
    header: Vec<u8>,
}

impl Read for UntilHeader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.header.is_empty() && self.block.position() == self.block.get_ref().len() as u64 {
            let mut block = Vec::with_capacity(BLOCK);
            self.content.take(BLOCK as u64).read_to_end(&mut block)?;
            if is_header(&block) {
                self.header = block;
            } else {
                self.block = Cursor::new(block);
            }
        }
        self.block.read(buffer)
    }
}
