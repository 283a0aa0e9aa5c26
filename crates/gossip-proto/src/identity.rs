//! The identity of a cluster, as nodes, clients and backups exchange it.

use std::fmt;
use std::str::FromStr;

use tonic::metadata::MetadataMap;

/// The metadata of requests and responses that has a [`ClusterIdentity`].
pub const CLUSTER: &str = "gossip-cluster";

/// The metadata of a `Status` response from a lone founder that has no cluster yet.
pub const AWAITS_INIT: &str = "gossip-awaits-init";

/// The detail of `CLUSTER_MISMATCH` which says that the node's cluster was restored from the caller's data.
pub const RESTORED: &str = "restored";

/// Tells a cluster from all others, also from those with the same flags or from the same backup.
///
/// Its text is `ID-TIME`, followed by `.ID-TIME` of the origin if the cluster was restored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterIdentity {
    /// The hash of the founders' flags and the initial state.
    pub id: String,
    /// When the cluster got its identity, in microseconds since 1970. It is 0 while that is unknown.
    pub time: u64,
    /// For a restored cluster, the [`ClusterIdentity::name`] of the one that was founded empty.
    pub origin: Option<String>,
}

impl ClusterIdentity {
    /// The identity of a cluster that was not restored.
    pub fn new(id: impl Into<String>, time: u64) -> Self {
        ClusterIdentity { id: id.into(), time, origin: None }
    }

    /// The identity in a response. A node without data sends none, and neither does one of 0.7.0.
    pub fn of_response(metadata: &MetadataMap) -> Option<Self> {
        metadata.get(CLUSTER)?.to_str().ok()?.parse().ok()
    }

    /// The text without the origin.
    pub fn name(&self) -> String {
        format!("{}-{}", self.id, self.time)
    }

    /// Whether the two are certainly different clusters. An unknown time matches any.
    pub fn differs_from(&self, other: &ClusterIdentity) -> bool {
        let are_times_known = self.time != 0 && other.time != 0;
        self.id != other.id || (are_times_known && self.time != other.time)
    }

    /// The cluster in which this one's data began.
    pub fn first_cluster(&self) -> ClusterIdentity {
        let origin = self.origin.as_ref().and_then(|origin| origin.parse().ok());
        origin.unwrap_or_else(|| ClusterIdentity::new(&self.id, self.time))
    }

    /// Whether this cluster was restored after `earlier` began, from data of the same origin.
    pub fn succeeds(&self, earlier: &ClusterIdentity) -> bool {
        let is_later = self.time == 0 || self.time > earlier.time;
        self.origin.is_some() && is_later && !self.first_cluster().differs_from(&earlier.first_cluster())
    }
}

impl fmt::Display for ClusterIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name())?;
        self.origin.as_ref().map_or(Ok(()), |origin| write!(f, ".{origin}"))
    }
}

/// A text that is no [`ClusterIdentity`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InvalidIdentity;

impl FromStr for ClusterIdentity {
    type Err = InvalidIdentity;

    fn from_str(text: &str) -> Result<Self, InvalidIdentity> {
        let (name, origin) = match text.split_once('.') {
            Some((name, origin)) => (name, Some(parse_name(origin)?.name())),
            None => (text, None),
        };
        Ok(ClusterIdentity { origin, ..parse_name(name)? })
    }
}

fn parse_name(name: &str) -> Result<ClusterIdentity, InvalidIdentity> {
    let (id, time) = name.split_once('-').ok_or(InvalidIdentity)?;
    let is_valid_id = (1..=64).contains(&id.len()) && id.bytes().all(|byte| byte.is_ascii_alphanumeric());
    let time = time.parse().ok().filter(|_| is_valid_id).ok_or(InvalidIdentity)?;
    Ok(ClusterIdentity::new(id, time))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(text: &str) -> ClusterIdentity {
        text.parse().unwrap()
    }

    #[test]
    fn only_its_own_text_is_parsed() {
        for text in ["ab-0", "ab-17", "cd-20.ab-17"] {
            assert_eq!(identity(text).to_string(), text);
        }
        for text in ["", "ab", "-1", "ab-", "ab-x", "a b-1", "ab-1.", "ab-1.cd", "ab-1.cd-2.ef-3", "ab--1"] {
            assert_eq!(text.parse::<ClusterIdentity>(), Err(InvalidIdentity), "{text}");
        }
    }

    #[test]
    fn clusters_differ_by_their_ids_or_by_known_times() {
        for (one, other, differ) in [
            ("a-1", "a-1", false),
            ("a-1", "a-0", false),
            ("a-1", "a-2", true),
            ("a-1", "b-1", true),
            ("a-0", "b-0", true),
        ] {
            assert_eq!(identity(one).differs_from(&identity(other)), differ, "{one} {other}");
        }
    }

    #[test]
    fn only_a_later_restore_of_the_same_data_succeeds_a_cluster() {
        for (later, earlier) in [("b-5.a-1", "a-1"), ("b-0.a-1", "a-1"), ("b-6.a-1", "b-5.a-1"), ("b-5.a-0", "a-3")] {
            assert!(identity(later).succeeds(&identity(earlier)), "{later} {earlier}");
        }
        for (other, own) in [("a-2", "a-1"), ("b-5.a-2", "a-1"), ("a-1", "b-5.a-1"), ("b-5.a-1", "b-6.a-1")] {
            assert!(!identity(other).succeeds(&identity(own)), "{other} {own}");
        }
    }
}
