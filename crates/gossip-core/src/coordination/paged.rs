//! A list and a map whose clones share their pages. A change copies only the page that it touches.
//!
//! A snapshot clones the state and encodes the clone on another thread. Both types encode as `Vec` and `BTreeMap` do.

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;
use std::ops::{Index, IndexMut};
use std::sync::Arc;

use serde::de::{SeqAccess, Visitor};
use serde::ser::SerializeSeq;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Items of one page at most.
const PAGE: usize = 32;

/// A list that only grows. All pages but the last are full.
#[derive(Clone, Debug)]
pub(super) struct PagedVec<T>(Vec<Arc<Vec<T>>>);

impl<T> Default for PagedVec<T> {
    fn default() -> Self {
        PagedVec(Vec::new())
    }
}

impl<T: Clone> PagedVec<T> {
    pub(super) fn len(&self) -> usize {
        self.0.last().map_or(0, |last| (self.0.len() - 1) * PAGE + last.len())
    }

    pub(super) fn push(&mut self, item: T) {
        match self.0.last_mut().filter(|last| last.len() < PAGE) {
            Some(last) => Arc::make_mut(last).push(item),
            None => self.0.push(Arc::new(vec![item])),
        }
    }

    pub(super) fn get_mut(&mut self, at: usize) -> Option<&mut T> {
        (at < self.len()).then(|| &mut self[at])
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        self.0.iter().flat_map(|page| page.iter())
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.0.iter_mut().flat_map(Arc::make_mut)
    }
}

impl<T> Index<usize> for PagedVec<T> {
    type Output = T;

    fn index(&self, at: usize) -> &T {
        &self.0[at / PAGE][at % PAGE]
    }
}

impl<T: Clone> IndexMut<usize> for PagedVec<T> {
    fn index_mut(&mut self, at: usize) -> &mut T {
        &mut Arc::make_mut(&mut self.0[at / PAGE])[at % PAGE]
    }
}

/// An ordered map.
#[derive(Clone, Debug)]
pub(super) struct PagedMap<K, V> {
    /// Sorted pages, each under the lowest key that it may hold. The first page is under `None`, and only that one may be empty.
    pages: BTreeMap<Option<K>, Page<K, V>>,
    len: usize,
}

type Page<K, V> = Arc<Vec<(K, V)>>;

impl<K: Ord, V> Default for PagedMap<K, V> {
    fn default() -> Self {
        PagedMap { pages: [(None, Arc::default())].into(), len: 0 }
    }
}

fn search<K: Ord, V>(page: &[(K, V)], key: &K) -> Result<usize, usize> {
    page.binary_search_by(|(other, _)| other.cmp(key))
}

impl<K: Copy + Ord, V: Clone> PagedMap<K, V> {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn get(&self, key: &K) -> Option<&V> {
        let (_, page) = self.pages.range(..=Some(*key)).next_back()?;
        search(page, key).ok().map(|at| &page[at].1)
    }

    pub(super) fn insert(&mut self, key: K, value: V) {
        let (_, page) = self.pages.range_mut(..=Some(key)).next_back().expect("the first page stays");
        let page = Arc::make_mut(page);
        match search(page, &key) {
            Ok(at) => page[at].1 = value,
            Err(at) => {
                page.insert(at, (key, value));
                self.len += 1;
            }
        }
        if page.len() == PAGE {
            let upper = page.split_off(PAGE / 2);
            page.shrink_to_fit();
            self.pages.insert(Some(upper[0].0), Arc::new(upper));
        }
    }

    pub(super) fn remove(&mut self, key: &K) -> Option<V> {
        let (&lowest, page) = self.pages.range_mut(..=Some(*key)).next_back()?;
        let at = search(page, key).ok()?;
        let page = Arc::make_mut(page);
        let (_, value) = page.remove(at);
        self.len -= 1;
        if page.is_empty() && lowest.is_some() {
            self.pages.remove(&lowest);
        } else if page.len() * 4 <= page.capacity() {
            page.shrink_to(page.len() * 2);
        }
        Some(value)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &(K, V)> {
        self.pages.values().flat_map(|page| page.iter())
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }
}

/// Writes `len` items as one sequence. In `postcard` a map is a sequence of pairs.
pub(super) fn write<S: Serializer>(
    to: S,
    len: usize,
    mut items: impl Iterator<Item: Serialize>,
) -> Result<S::Ok, S::Error> {
    let mut sequence = to.serialize_seq(Some(len))?;
    items.try_for_each(|item| sequence.serialize_element(&item))?;
    sequence.end()
}

/// Hands each item of a sequence to a function, without a second copy of all of them.
struct Each<T, F>(F, PhantomData<T>);

impl<'de, T: Deserialize<'de>, F: FnMut(T)> Visitor<'de> for Each<T, F> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a sequence")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> Result<(), A::Error> {
        while let Some(item) = items.next_element()? {
            self.0(item);
        }
        Ok(())
    }
}

impl<T: Clone + Serialize> Serialize for PagedVec<T> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        write(to, self.len(), self.iter())
    }
}

impl<'de, T: Clone + Deserialize<'de>> Deserialize<'de> for PagedVec<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let mut list = PagedVec::default();
        from.deserialize_seq(Each(|item: T| list.push(item), PhantomData))?;
        Ok(list)
    }
}

impl<K: Copy + Ord + Serialize, V: Clone + Serialize> Serialize for PagedMap<K, V> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        write(to, self.len, self.iter())
    }
}

impl<'de, K: Copy + Ord + Deserialize<'de>, V: Clone + Deserialize<'de>> Deserialize<'de> for PagedMap<K, V> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let mut map = PagedMap::default();
        from.deserialize_seq(Each(|(key, value): (K, V)| map.insert(key, value), PhantomData))?;
        Ok(map)
    }
}

#[cfg(test)]
mod tests {
    use postcard::{from_bytes, to_stdvec};
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn both_encode_as_the_standard_collections_and_clones_keep_their_contents() {
        type Both = (PagedVec<u32>, PagedMap<u16, u32>);
        let mut random = rand_chacha::ChaCha8Rng::seed_from_u64(7);
        let (mut paged, mut plain, mut clones) = (Both::default(), (Vec::new(), BTreeMap::new()), Vec::new());
        for step in 0..40_000 {
            let key = random.random_range(0..1_000);
            // The map fills and empties by turns, so that pages split and vanish.
            if step / 5_000 % 2 == 0 {
                paged.1.insert(key, step);
                plain.1.insert(key, step);
                paged.0.push(step);
                plain.0.push(step);
            } else {
                assert_eq!(paged.1.remove(&key), plain.1.remove(&key));
                (paged.0[key.into()], plain.0[usize::from(key)]) = (step, step);
            }
            assert_eq!(paged.1.get(&(key / 2)), plain.1.get(&(key / 2)));
            if step % 333 == 0 {
                clones.push((paged.clone(), to_stdvec(&plain).unwrap()));
            }
        }
        assert!(paged.1.pages.len() <= paged.1.len() + 1, "empty pages stay");
        for (clone, bytes) in clones {
            assert_eq!(to_stdvec(&clone).unwrap(), bytes);
            assert_eq!(to_stdvec(&from_bytes::<Both>(&bytes).unwrap()).unwrap(), bytes);
        }
    }
}
