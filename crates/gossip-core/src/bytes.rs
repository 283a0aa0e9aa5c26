//! `serde_bytes` for any byte container. The crate itself does not support `Arc<[u8]>`.
//!
//! By default serde encodes bytes one at a time. In `postcard` the result is the same, but a large snapshot takes many
//! times longer.

use serde::{Deserializer, Serializer};

pub(crate) fn serialize<S: Serializer>(bytes: &impl AsRef<[u8]>, serializer: S) -> Result<S::Ok, S::Error> {
    serde_bytes::serialize(bytes.as_ref(), serializer)
}

pub(crate) fn deserialize<'de, T: From<Vec<u8>>, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
    serde_bytes::deserialize::<Vec<u8>, D>(deserializer).map(T::from)
}

#[cfg(test)]
mod tests {
    use serde::{Deserialize, Serialize};

    #[derive(Serialize, Deserialize)]
    struct Wrapper(#[serde(with = "crate::bytes")] Vec<u8>);

    #[test]
    fn encoding_equals_that_of_a_plain_vector() {
        for length in [0, 1, 127, 128, 70_000] {
            let plain: Vec<u8> = (0..length).map(|n| n as u8).collect();
            let bytes = postcard::to_vec(&plain).unwrap();
            assert_eq!(postcard::to_vec(&Wrapper(plain.clone())).unwrap(), bytes);
            let back: Wrapper = postcard::from_bytes(&bytes).unwrap();
            assert!(back.0 == plain);
        }
    }
}
