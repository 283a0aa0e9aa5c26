//! Records the members of an archive, so that the container images in it can be checked after the last member.

use super::{Position, Walker, member_name};
use crate::image::{self, Files, Image, MAX_MANIFEST};
use crate::item::from_hex;
use crate::text::readable;
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Read};

/// The total size of the manifests that are kept for one archive.
const MAX_KEPT: usize = 32 << 20;
const MAX_LINKS: usize = 8;

#[derive(Default)]
pub(super) struct Inventory {
    hasher: RandomState,
    /// Keyed by the hash of the path, because an archive can have millions of members.
    members: HashMap<u64, Member>,
    /// The members that may be manifests.
    manifests: BTreeMap<String, Vec<u8>>,
    kept: usize,
    /// The members whose file name is that of an image's top-level manifest.
    top_manifests: Vec<String>,
}

enum Member {
    File {
        size: u64,
    },
    /// A blob whose content does not match the digest in its name.
    Corrupt,
    Link {
        target: Box<str>,
    },
}

impl Inventory {
    /// A symbolic link's target is relative to its folder, and a hard link's to the archive.
    pub(super) fn add_link(&mut self, name: &[u8], target: &[u8], is_symbolic: bool) {
        let name = image::normalize(&readable(name));
        let base = if is_symbolic && !target.starts_with(b"/") { format!("{name}/..") } else { String::new() };
        let target = image::normalize(&format!("{base}/{}", readable(target))).into();
        self.members.insert(self.hasher.hash_one(&name), Member::Link { target });
    }

    /// Follows links to a file, and returns its path and size.
    fn resolve<'a>(&'a self, mut path: &'a str) -> io::Result<(&'a str, u64)> {
        for _ in 0..MAX_LINKS {
            match self.members.get(&self.hasher.hash_one(path)) {
                Some(Member::File { size }) => return Ok((path, *size)),
                Some(Member::Link { target }) => path = target,
                Some(Member::Corrupt) => return Err(io::Error::other("its content does not match its digest")),
                None => break,
            }
        }
        Err(io::ErrorKind::NotFound.into())
    }
}

impl Files for Inventory {
    fn size(&self, path: &str) -> io::Result<u64> {
        self.resolve(path).map(|(_, size)| size)
    }

    fn read_manifest(&self, path: &str) -> io::Result<Vec<u8>> {
        let content = self.manifests.get(self.resolve(path)?.0);
        content.cloned().ok_or_else(|| io::Error::other("the file is damaged or too large"))
    }
}

impl Walker<'_> {
    /// Scans a member of `size` bytes, and records it.
    pub(super) fn listed_member(
        &mut self,
        content: &mut dyn Read,
        archive: Position<'_>,
        name: &[u8],
        size: u64,
        inventory: &mut Inventory,
    ) {
        let path = image::normalize(&readable(name));
        let key = inventory.hasher.hash_one(&path);
        let digest = path.rsplit_once("blobs/sha256/").and_then(|(_, digest)| from_hex(digest));
        let mut content = Hashing { content, hash: digest.is_some().then(Sha256::new) };
        self.keep_manifest(&mut content, archive, name, &path, size, inventory);
        // A read error was either already reported, or causes a digest mismatch.
        let is_corrupt = digest.is_some_and(|digest| {
            _ = io::copy(&mut content, &mut io::sink());
            content.hash.is_some_and(|hash| hash.finalize()[..] != digest)
        });
        inventory.members.insert(key, if is_corrupt { Member::Corrupt } else { Member::File { size } });
    }

    /// Scans a member, and keeps its content if it may be a manifest.
    fn keep_manifest(
        &mut self,
        content: &mut dyn Read,
        archive: Position<'_>,
        name: &[u8],
        path: &str,
        size: u64,
        inventory: &mut Inventory,
    ) {
        let is_top = image::is_top_manifest(path.as_bytes());
        inventory.top_manifests.extend(is_top.then(|| path.to_owned()));
        if size > MAX_MANIFEST || !(is_top || path.ends_with(".manifest.json") || path.contains("blobs/")) {
            return self.member(content, archive, name);
        }
        let mut bytes = Vec::new();
        let outcome = content.take(MAX_MANIFEST).read_to_end(&mut bytes);
        self.check(&member_name(archive, name), outcome.map(drop));
        self.member(&mut bytes.as_slice().chain(content), archive, name);
        let has = |key: &[u8]| memchr::memmem::find(&bytes, key).is_some();
        if (has(b"\"schemaVersion\"") || has(b"\"Layers\"")) && inventory.kept + bytes.len() <= MAX_KEPT {
            inventory.kept += bytes.len();
            inventory.manifests.insert(path.to_owned(), bytes);
        }
    }

    pub(super) fn check_images(&mut self, archive: Position<'_>, inventory: &Inventory) {
        for path in &inventory.top_manifests {
            let image = Image::open(inventory, path);
            if let Some(image) = image.filter(|image| !path.contains('/') || image.has_other_files(inventory)) {
                self.check(&member_name(archive, path.as_bytes()), image.check(inventory));
            }
        }
    }
}

/// Passes content through, and hashes it if `hash` is set.
struct Hashing<'a> {
    content: &'a mut dyn Read,
    hash: Option<Sha256>,
}

impl Read for Hashing<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.content.read(buffer)?;
        self.hash.iter_mut().for_each(|hash| hash.update(&buffer[..length]));
        Ok(length)
    }
}
