//! The digests of the members' states, and the verdict that follows from them.

use gossip_common::condition;
use gossip_core::consensus::Encoder;
use sha2::{Digest, Sha256};

/// Hashes a copy of the state. This takes time in proportion to its size.
pub(crate) fn hash_state(encode: Encoder) -> Vec<u8> {
    let mut hash = Sha256::new();
    encode(&mut |bytes| hash.update(bytes));
    hash.finalize().to_vec()
}

/// The digest that a member has published.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MemberDigest<'a> {
    pub(crate) is_voter: bool,
    pub(crate) build: &'a str,
    pub(crate) index: u64,
    pub(crate) hash: &'a str,
}

/// How one member's state compares with the others'. [`condition`] describes the values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Unchecked,
    Agrees,
    Differs,
    Disputed,
}

impl Verdict {
    /// `all` includes `own`. `voters` also counts those without a digest.
    pub(crate) fn of(own: &MemberDigest, all: &[MemberDigest], voters: usize) -> Verdict {
        let comparable = || all.iter().filter(|other| other.build == own.build && other.index == own.index);
        let votes = |hash: &str| comparable().filter(|other| other.is_voter && other.hash == hash).count();
        match comparable().find(|other| votes(other.hash) > voters / 2) {
            Some(majority) if majority.hash == own.hash => Verdict::Agrees,
            Some(_) => Verdict::Differs,
            None if comparable().any(|other| other.hash != own.hash) => Verdict::Disputed,
            None => Verdict::Unchecked,
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Verdict::Unchecked => condition::UNCHECKED,
            Verdict::Agrees => condition::AGREES,
            Verdict::Differs => condition::DIFFERS,
            Verdict::Disputed => condition::DISPUTED,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: MemberDigest = MemberDigest { is_voter: true, build: "new", index: 7, hash: "a" };
    const B: MemberDigest = MemberDigest { hash: "b", ..A };

    #[test]
    fn only_a_majority_of_all_voters_decides() {
        let learner = MemberDigest { is_voter: false, ..B };
        assert_eq!(Verdict::of(&A, &[A, A, B], 3), Verdict::Agrees);
        assert_eq!(Verdict::of(&A, &[A, B, B], 3), Verdict::Differs);
        assert_eq!(Verdict::of(&learner, &[A, A, learner], 3), Verdict::Differs);
        assert_eq!(Verdict::of(&A, &[A, B, learner], 3), Verdict::Disputed);
        assert_eq!(Verdict::of(&A, &[A, B, B], 4), Verdict::Disputed);
        assert_eq!(Verdict::of(&A, &[A, B, MemberDigest { hash: "c", ..A }], 3), Verdict::Disputed);
        assert_eq!(Verdict::of(&A, &[A, A], 5), Verdict::Unchecked);
    }

    #[test]
    fn digests_of_other_builds_or_entries_are_ignored() {
        for other in [MemberDigest { build: "old", ..B }, MemberDigest { index: 8, ..B }] {
            assert_eq!(Verdict::of(&A, &[A, other, other], 3), Verdict::Unchecked);
        }
    }
}
