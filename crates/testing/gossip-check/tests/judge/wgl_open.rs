//! Operations that were never answered, by the thousand: limits are kept, and the part that is shown stays small.

use std::time::Duration;

use gossip_check::model::{Register, RegisterInput as In, RegisterOutput as Out};
use gossip_check::wgl::{Entry, Exhausted, Limits, Outcome, check};

use crate::wgl_brute_force::Rising;

/// So many rising writes that nobody heard of again, and then these, one after the other.
fn judge(lost: i64, written: [i64; 2], time: Duration) -> Outcome<Option<i64>> {
    let open = |(value, invoked)| Entry { invoked, answered: None, input: In::Write(value), output: None };
    let answered = |(value, at)| Entry { answered: Some(at + 1), output: Some(Out::Written), ..open((value, at)) };
    let written = written.into_iter().zip([1_000_000, 1_000_010]).map(answered);
    let entries: Vec<_> = (1..=lost).zip(0..).map(open).chain(written).collect();
    check(&Rising, &entries, Limits { time, ..Limits::default() })
}

#[test]
fn a_limit_is_kept_with_very_many_open_operations() {
    // Any of the lost ones may have been the last, which are too many ways to go through in a second.
    assert_eq!(judge(90_000, [200_000, 100_000], Duration::from_secs(1)), Outcome::Unknown(Exhausted::Time));
}

#[test]
fn very_many_open_operations_are_decided_where_nothing_hangs_on_them() {
    assert!(matches!(judge(90_000, [100_000, 200_000], Duration::from_secs(600)), Outcome::Linearizable(_)));
}

#[test]
fn what_was_never_answered_and_need_not_have_been_is_no_part_of_a_failure() {
    let Outcome::Illegal(failure) = judge(1000, [200_000, 100_000], Duration::from_secs(600)) else {
        panic!("it fell")
    };
    assert!(failure.prefix.len() > 1000, "the order that was found has the lost ones in it");
    assert_eq!(failure.part, [1000, 1001]);
}

#[test]
fn what_was_never_answered_but_must_have_been_stays() {
    let cas = |invoked, answered: Option<u64>, from, to| Entry {
        invoked,
        answered,
        input: In::Cas(from, to),
        output: answered.map(|_| Out::Swapped(true)),
    };
    let mut ops = vec![cas(1, None, 0, 1), cas(2, None, 1, 2)];
    ops.extend((0..1000).map(|_| cas(3, None, 2, 0).clone()).map(|op| Entry { input: In::Cas(7, 8), ..op }));
    // That 2 was read shows that the first two happened, so that 0 did not become 3.
    ops.push(Entry { invoked: 6, answered: Some(7), input: In::Read, output: Some(Out::Read(Some(2))) });
    ops.push(cas(5, Some(30), 0, 3));
    let Outcome::Illegal(failure) = check(&Register { init: Some(0) }, &ops, Limits::default()) else {
        panic!("0 became 1")
    };
    assert_eq!((failure.stuck, failure.part), (1003, vec![0, 1, 1003, 1002]));
}
