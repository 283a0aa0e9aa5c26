//! An ordered map whose clones share their nodes: a B+ tree that copies the path to each change.
//!
//! Op logs make up most of a large state, so a tree node allocates only slightly more space than its items need.
//! `imbl::OrdMap` 7.0 is about as fast, but needs 35 to 40 % more memory for a million entries.

use std::sync::Arc;

use serde::{Serialize, Serializer};

use super::paged;

/// A node splits at this many items. Small in this crate's tests, so that their trees are deep.
const FULL: usize = if cfg!(test) { 8 } else { 32 };
/// Neighbours merge if they have at most this many items together.
const SPARSE: usize = FULL * 3 / 4;
/// A leaf grows by this many items.
const SPARE: usize = 4;

/// Has the same encoding as a `BTreeMap`.
#[derive(Clone, Debug)]
pub(super) struct Tree<K, V> {
    root: Arc<Node<K, V>>,
    len: usize,
}

#[derive(Clone, Debug)]
enum Node<K, V> {
    Leaf(Vec<(K, V)>),
    Branch(Vec<Child<K, V>>),
}

/// A node with the lowest key that it may hold. The first child of a branch also holds all lower keys.
type Child<K, V> = (K, Arc<Node<K, V>>);

fn search<K: Ord, V>(items: &[(K, V)], key: &K) -> Result<usize, usize> {
    items.binary_search_by(|(other, _)| other.cmp(key))
}

fn child_for<K: Ord, V>(children: &[Child<K, V>], key: &K) -> usize {
    children[1..].partition_point(|(lowest, _)| lowest <= key)
}

fn split<K: Copy, T, V>(items: &mut Vec<(K, T)>, node: impl Fn(Vec<(K, T)>) -> Node<K, V>) -> Option<Child<K, V>> {
    (items.len() >= FULL).then(|| {
        let upper = take_exact(items, FULL / 2);
        *items = take_exact(items, 0);
        (upper[0].0, Arc::new(node(upper)))
    })
}

/// Moves items into a new allocation. With `shrink_to_fit`, the allocator may keep the old one.
fn take_exact<T>(items: &mut Vec<T>, from: usize) -> Vec<T> {
    items.drain(from..).collect()
}

impl<K: Copy + Ord, V: Clone> Node<K, V> {
    fn len(&self) -> usize {
        match self {
            Node::Leaf(items) => items.len(),
            Node::Branch(children) => children.len(),
        }
    }

    fn get(&self, key: &K) -> Option<&V> {
        match self {
            Node::Leaf(items) => search(items, key).ok().map(|at| &items[at].1),
            Node::Branch(children) => children[child_for(children, key)].1.get(key),
        }
    }

    /// Increments `len` if the key is new. Returns the upper half if this node splits.
    fn insert(&mut self, key: K, value: V, len: &mut usize) -> Option<Child<K, V>> {
        match self {
            Node::Leaf(items) => {
                match search(items, &key) {
                    Ok(at) => items[at].1 = value,
                    Err(at) => {
                        if items.len() == items.capacity() {
                            items.reserve_exact(SPARE);
                        }
                        items.insert(at, (key, value));
                        *len += 1;
                    }
                }
                split(items, Node::Leaf)
            }
            Node::Branch(children) => {
                let at = child_for(children, &key);
                let upper = Arc::make_mut(&mut children[at].1).insert(key, value, len)?;
                children.insert(at + 1, upper);
                split(children, Node::Branch)
            }
        }
    }

    fn remove(&mut self, key: &K) -> Option<V> {
        match self {
            Node::Leaf(items) => {
                let (_, value) = items.remove(search(items, key).ok()?);
                if items.capacity() > items.len() + 2 * SPARE {
                    *items = take_exact(items, 0);
                }
                Some(value)
            }
            Node::Branch(children) => {
                let at = child_for(children, key);
                let value = Arc::make_mut(&mut children[at].1).remove(key)?;
                let mut pairs = at.max(1)..children.len().min(at + 2);
                if let Some(upper) =
                    pairs.find(|&upper| children[upper - 1].1.len() + children[upper].1.len() <= SPARSE)
                {
                    let (_, node) = children.remove(upper);
                    Arc::make_mut(&mut children[upper - 1].1).append(Arc::unwrap_or_clone(node));
                }
                Some(value)
            }
        }
    }

    fn append(&mut self, upper: Self) {
        match (self, upper) {
            (Node::Leaf(items), Node::Leaf(more)) => {
                items.reserve_exact(more.len());
                items.extend(more);
            }
            (Node::Branch(children), Node::Branch(more)) => children.extend(more),
            _ => unreachable!("all leaves have the same depth"),
        }
    }
}

impl<K, V> Default for Tree<K, V> {
    fn default() -> Self {
        Tree { root: Arc::new(Node::Leaf(Vec::new())), len: 0 }
    }
}

impl<K: Copy + Ord, V: Clone> Tree<K, V> {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn get(&self, key: &K) -> Option<&V> {
        self.root.get(key)
    }

    pub(super) fn insert(&mut self, key: K, value: V) {
        if let Some(upper) = Arc::make_mut(&mut self.root).insert(key, value, &mut self.len) {
            self.root = Arc::new(Node::Branch(vec![(key, Arc::clone(&self.root)), upper]));
        }
    }

    pub(super) fn remove(&mut self, key: &K) -> Option<V> {
        Arc::make_mut(&mut self.root).remove(key).inspect(|_| self.len -= 1)
    }

    fn leaves(&self) -> impl Iterator<Item = &Vec<(K, V)>> {
        let mut ahead = vec![&*self.root];
        std::iter::from_fn(move || {
            loop {
                match ahead.pop()? {
                    Node::Leaf(items) => return Some(items),
                    Node::Branch(children) => ahead.extend(children.iter().rev().map(|(_, child)| &**child)),
                }
            }
        })
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &(K, V)> {
        self.leaves().flatten()
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }
}

impl<K: Copy + Ord + Serialize, V: Clone + Serialize> Serialize for Tree<K, V> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        paged::write(to, self.len, self.iter())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use postcard::to_vec;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn behaves_like_btree_map_and_clones_keep_their_contents() {
        let mut random = rand_chacha::ChaCha8Rng::seed_from_u64(7);
        let mut tree = Tree::default();
        let mut plain = BTreeMap::new();
        let mut clones = Vec::new();
        for step in 0..60_000_u32 {
            let key = [random.random_range(0..2_000), step % 2_000, 2_000 - step % 2_000][step as usize / 4_000 % 3];
            // The map alternately fills and empties, so that nodes split and merge.
            if step / 5_000 % 2 == 0 {
                tree.insert(key, step);
                plain.insert(key, step);
            } else {
                assert_eq!(tree.remove(&key), plain.remove(&key));
            }
            assert_eq!(tree.get(&(key / 2)), plain.get(&(key / 2)));
            if step % 333 == 0 {
                clones.push((tree.clone(), to_vec(&plain).unwrap()));
            }
        }
        for (clone, bytes) in clones {
            assert_eq!(to_vec(&clone).unwrap(), bytes);
        }
    }

    #[test]
    fn removals_from_either_end_leave_no_leaf_empty_or_overfull() {
        // Few enough keys that all leaves have one parent. Leaves with different parents do not merge.
        for keys in [(0..20).collect::<Vec<u32>>(), (0..20).rev().collect()] {
            let mut tree = Tree::default();
            (0..20).for_each(|key| tree.insert(key, ()));
            for key in keys {
                tree.remove(&key);
                let sizes = tree.len().min(1)..FULL;
                assert!(tree.leaves().all(|leaf| sizes.contains(&leaf.len())), "after removing {key}");
            }
            assert_eq!(tree.leaves().count(), 1);
        }
    }

    #[test]
    fn removing_most_ascending_keys_merges_sparse_nodes() {
        for stays in [100, u32::MAX] {
            let mut tree = Tree::default();
            for key in 0..100_000 {
                tree.insert(key + 500, ());
                if key % stays != 0 {
                    tree.remove(&key);
                }
            }
            let leaves = tree.leaves().count();
            assert!(leaves < tree.len() / 2, "{leaves} leaves for {} keys", tree.len());
        }
    }
}
