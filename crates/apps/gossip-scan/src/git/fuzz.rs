//! Entry points for the fuzz targets.

use super::objects::Kind;
use super::pack::Packs;
use super::tree::Tree;
use std::path::Path;

/// Reads objects from the packs of an object store, and parses the trees. Returns the number of objects found.
pub fn read_packed(objects: &Path, ids: &[[u8; 20]]) -> usize {
    let packs = Packs::open(objects);
    let found: Vec<_> = ids.iter().filter_map(|id| packs.read(id)).collect();
    for (_, content) in found.iter().filter(|(kind, _)| *kind == Kind::Tree) {
        let mut tree = Tree::new(content, 20);
        while let Ok(Some(_)) = tree.next_entry() {}
    }
    found.len()
}
