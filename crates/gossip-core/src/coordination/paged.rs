//! A list whose clones share their pages. A change copies only the page that it touches.
//!
//! A snapshot clones the state and encodes the clone on another thread. The list has the same encoding as a `Vec`.

use std::fmt;
use std::marker::PhantomData;
use std::ops::{Index, IndexMut};
use std::sync::Arc;

use serde::de::{SeqAccess, Visitor};
use serde::ser::SerializeSeq;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The maximum number of items per page.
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

/// Deserializes a sequence item by item into a callback, without collecting it first.
pub(super) fn read<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    from: D,
    each: impl FnMut(T),
) -> Result<(), D::Error> {
    from.deserialize_seq(Each(each, PhantomData))
}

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
        read(from, |item| list.push(item))?;
        Ok(list)
    }
}

#[cfg(test)]
mod tests {
    use postcard::{from_bytes, to_vec};

    use super::*;

    #[test]
    fn encodes_like_a_vec_and_clones_keep_their_contents() {
        let mut paged = PagedVec::default();
        let mut plain = Vec::new();
        let mut clones = Vec::new();
        for step in 0..5 * PAGE {
            clones.push((paged.clone(), to_vec(&plain).unwrap()));
            paged.push(step);
            plain.push(step);
            (paged[step / 2], plain[step / 2]) = (step, step);
        }
        for (clone, bytes) in clones {
            assert_eq!(to_vec(&clone).unwrap(), bytes);
            assert_eq!(to_vec(&from_bytes::<PagedVec<usize>>(&bytes).unwrap()).unwrap(), bytes);
        }
    }
}
