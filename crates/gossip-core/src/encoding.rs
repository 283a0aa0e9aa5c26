//! Reads and writes values in `postcard`, the encoding of the log, of snapshots and of messages.

use postcard::{DecodeError, DeserializerError, UnexpectedEnd};
use serde::{Deserialize, Serialize};

/// Appends the encoding of `value` to `bytes`.
pub(crate) fn append(bytes: Vec<u8>, value: &impl Serialize) -> Vec<u8> {
    postcard::serialize_with_flavor(value, bytes).expect("serializing into memory cannot fail")
}

/// Decodes a value from the start of `bytes`, and returns it with the rest.
pub(crate) fn take<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<(T, &'a [u8]), &'static str> {
    postcard::take_from_bytes(bytes).map_err(|error| describe(&error))
}

/// Decodes a value from the start of `bytes`, and ignores the rest.
pub(crate) fn read<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, &'static str> {
    postcard::from_bytes(bytes).map_err(|error| describe(&error))
}

/// Operators read these errors, and the library prints only the name of a variant, such as "Pop".
fn describe(error: &DeserializerError<UnexpectedEnd, !>) -> &'static str {
    match error {
        DeserializerError::Decode(DecodeError::Pop(_)) => "the data ends too early",
        DeserializerError::Decode(DecodeError::BadVarint) => "a number is too large for its field",
        DeserializerError::Decode(DecodeError::BadUtf8) => "a string is not valid UTF-8",
        _ => "a field has an invalid value",
    }
}

#[cfg(test)]
mod tests {
    use super::read;

    #[test]
    fn errors_name_their_cause() {
        assert_eq!(read::<String>(&[2, b'a']), Err("the data ends too early"));
        assert_eq!(read::<u16>(&[0xff, 0xff, 0x7f]), Err("a number is too large for its field"));
        assert_eq!(read::<String>(&[1, 0xff]), Err("a string is not valid UTF-8"));
        assert_eq!(read::<Result<u8, u8>>(&[2, 0]), Err("a field has an invalid value"));
    }
}
