//! Identifiers and numbers that requests carry. They are validated once, when a request arrives.

use std::fmt;
use std::sync::Arc;

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

/// A validation error for a name, key or number.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{field}: {problem}")]
pub struct Invalid {
    /// The field's path in the request, for example `shards[3].start`.
    pub field: String,
    /// A description of the problem.
    pub problem: String,
}

impl Invalid {
    /// An error for `field`.
    pub fn new(field: impl Into<String>, problem: impl Into<String>) -> Self {
        Invalid { field: field.into(), problem: problem.into() }
    }
}

macro_rules! name {
    ($(#[$doc:meta])* $name:ident, $max:expr, $extra:literal $(, $reserved:expr)?) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub struct $name(#[serde(deserialize_with = "read_name")] Arc<str>);

        impl $name {
            /// The longest name, in bytes.
            pub const MAX: usize = $max;

            /// Checks `text`: 1 to [`Self::MAX`] bytes of ASCII letters, digits and the punctuation
            #[doc = concat!("`", $extra, "`.")]
            pub fn parse(field: &str, text: &str) -> Result<Self, Invalid> {
                Self::check(field, text)?;
                Ok($name(text.into()))
            }

            /// Validates a name that bypassed [`Self::parse`], such as one deserialized from the log.
            pub fn recheck(&self, field: &str) -> Result<(), Invalid> {
                Self::check(field, &self.0)
            }

            fn check(field: &str, text: &str) -> Result<(), Invalid> {
                $(if text == $reserved {
                    return Ok(());
                })?
                check_name(field, text, Self::MAX, $extra)
            }

            /// The name as text.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }
    };
}

/// Deserializes a name with one allocation. Serde's own code for `Arc<str>` needs two.
fn read_name<'de, D: Deserializer<'de>>(from: D) -> Result<Arc<str>, D::Error> {
    struct Name;

    impl Visitor<'_> for Name {
        type Value = Arc<str>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a string")
        }

        fn visit_str<E: de::Error>(self, text: &str) -> Result<Arc<str>, E> {
            Ok(text.into())
        }
    }

    from.deserialize_str(Name)
}

fn check_name(field: &str, text: &str, max: usize, extra: &str) -> Result<(), Invalid> {
    if text.is_empty() || text.len() > max {
        return Err(Invalid::new(field, format!("must be 1 to {max} bytes long, got {}", text.len())));
    }
    if text.bytes().all(|b| b.is_ascii_alphanumeric() || extra.as_bytes().contains(&b)) {
        return Ok(());
    }
    let invalid = text.chars().find(|c| !c.is_ascii_alphanumeric() && !extra.contains(*c)).unwrap_or_default();
    Err(Invalid::new(field, format!("may contain only ASCII letters, digits and {extra}, but contains {invalid:?}")))
}

name!(
    /// A tenant: the namespace that owns runs.
    TenantId,
    128,
    "._-"
);
name!(
    /// One pass over a key space, unique within its tenant.
    RunId,
    128,
    "._-",
    RunId::LOCKS
);
name!(
    /// A holder of leases; often a host or pod name.
    WorkerId,
    253,
    "._-:/@"
);
name!(
    /// A shard, unique within its run. The caller names root shards, without `~`. The service names split children
    /// `ROOT~N`, where N is a per-run counter, so names do not grow with the split depth.
    ShardId,
    160,
    "._-:~"
);

impl RunId {
    /// The name of the run whose shards are a tenant's locks. It is the only name with an `@`.
    pub const LOCKS: &str = "@locks";

    /// Whether this is [`Self::LOCKS`].
    pub fn is_locks(&self) -> bool {
        self.as_str() == Self::LOCKS
    }
}

impl ShardId {
    /// A bound for searches. It sorts before every valid name.
    pub(crate) fn lowest() -> Self {
        ShardId("".into())
    }

    /// The name in the record of a deleted shard. No request can contain it.
    pub(crate) fn vacant() -> Self {
        ShardId("".into())
    }

    /// The maximum length of a caller-supplied root shard name, in bytes.
    pub const MAX_ROOT: usize = 128;

    /// Validates a caller-supplied root shard name.
    pub fn parse_root(field: &str, text: &str) -> Result<Self, Invalid> {
        check_root(field, text)?;
        Ok(ShardId(text.into()))
    }

    /// Validates a root's name that bypassed [`Self::parse_root`].
    pub fn recheck_root(&self, field: &str) -> Result<(), Invalid> {
        check_root(field, &self.0)
    }

    /// The name of the root shard that this one descends from, or its own if it is a root.
    pub fn root(&self) -> &str {
        self.as_str().split('~').next().unwrap_or_default()
    }

    /// The name of the `n`th child created by splits in a run, descending from this shard's root.
    pub fn child(&self, n: u64) -> ShardId {
        ShardId(format!("{}~{n}", self.root()).into())
    }
}

fn check_root(field: &str, text: &str) -> Result<(), Invalid> {
    if text.len() > ShardId::MAX_ROOT {
        return Err(Invalid::new(field, format!("must be 1 to {} bytes long, got {}", ShardId::MAX_ROOT, text.len())));
    }
    if text.contains('~') {
        return Err(Invalid::new(field, "must not contain '~', which is reserved for the children of a split"));
    }
    check_name(field, text, ShardId::MAX, "._-:")
}

/// The caller's random idempotency key for one mutation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(from = "[u8; 16]", into = "[u8; 16]")]
pub struct OpId(pub u128);

// Stored as bytes, because a varint encoding would make a random number longer.
impl From<[u8; 16]> for OpId {
    fn from(bytes: [u8; 16]) -> Self {
        OpId(u128::from_be_bytes(bytes))
    }
}

impl From<OpId> for [u8; 16] {
    fn from(op_id: OpId) -> Self {
        op_id.0.to_be_bytes()
    }
}

impl OpId {
    /// Parses 32 hexadecimal digits.
    pub fn parse(field: &str, text: &str) -> Result<Self, Invalid> {
        if text.len() != 32 || !text.bytes().all(|b| b.is_ascii_hexdigit()) {
            return Err(Invalid::new(field, "must be 32 hexadecimal digits (a random 128-bit number)"));
        }
        u128::from_str_radix(text, 16).map(OpId).map_err(|e| Invalid::new(field, e.to_string()))
    }
}

impl fmt::Display for OpId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl fmt::Debug for OpId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

/// A per-shard counter raised by every grant. Writes must carry the current one exactly.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Fence(pub u64);

impl Fence {
    /// The fence of the next grant.
    pub fn next(self) -> Fence {
        Fence(self.0 + 1)
    }
}

impl fmt::Display for Fence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A reading of the replicated lease clock, in milliseconds. It has no relation to any wall clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Stamp(pub u64);

impl Stamp {
    /// Returns this timestamp plus `millis`.
    pub fn after(self, millis: u64) -> Stamp {
        Stamp(self.0.saturating_add(millis))
    }

    /// Milliseconds from `earlier` to this stamp, or zero if `earlier` is later.
    pub fn since(self, earlier: Stamp) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}
