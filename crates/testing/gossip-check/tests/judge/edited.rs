//! Edits recorded histories at random. An illegal edit must never pass, and a legal one must never fail.

pub(crate) mod illegal;

use std::collections::{BTreeMap, HashSet};
use std::path::{Path, PathBuf};

use gossip_check::history::{Call, Map, Op, OpType, Process, calls, load, number};
use gossip_check::judge::{Doubt, Options, Starvation, Validity, Verdict, judge};
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

/// How many responses in a thousand are lost, and never retried. The recordings have many more that were retried.
const LOSS_RATES: [u32; 3] = [0, 10, 100];

/// Set `EDIT_SEEDS` for a longer search, and `EDIT_HISTORIES` for a folder with other histories.
fn seeds() -> std::ops::Range<u64> {
    0..std::env::var("EDIT_SEEDS").map_or(3, |seeds| seeds.parse().unwrap())
}

pub(crate) fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../histories/recorded")
}

fn recordings() -> BTreeMap<String, Vec<Op>> {
    let folder = std::env::var_os("EDIT_HISTORIES").map_or_else(folder, Into::into);
    let files = std::fs::read_dir(folder).unwrap().map(Result::unwrap);
    files.map(|file| (file.file_name().into_string().unwrap(), load(&file.path()).unwrap().ops)).collect()
}

fn verdict(mut ops: Vec<Op>) -> Verdict {
    number(&mut ops);
    judge(&ops, &Options { gossip_bound_ns: Some(60_000_000_000), ..Options::default() }).unwrap()
}

fn is_mutation(call: &Call<'_>) -> bool {
    call.op_id().is_some() && call.input("run").is_some()
}

fn lose_responses(ops: &mut [Op], rate: u32, random: &mut ChaCha8Rng, may_lose: impl Fn(&Call<'_>) -> bool) {
    let mut lost = calls(ops).unwrap();
    lost.retain(|call| is_mutation(call) && may_lose(call) && random.random_ratio(rate, 1_000));
    let places: Vec<_> = lost.iter().filter_map(|call| Some((call.at, call.completed_at?))).collect();
    for (invocation, completion) in places {
        ops[completion] =
            Op { typ: OpType::Info, time: ops[completion].time, ext: Map::new(), ..ops[invocation].clone() };
    }
}

/// Sends some mutations earlier, and delays their responses.
fn widen_intervals(ops: &mut [Op], random: &mut ChaCha8Rng) {
    let mut widened = calls(ops).unwrap();
    widened.retain(|call| is_mutation(call) && random.random_ratio(1, 10));
    let places: Vec<_> = widened.iter().filter_map(|call| Some((call.at, call.completed_at?))).collect();
    for ((invocation, completion), process) in places.into_iter().zip(i64::MAX / 2..) {
        ops[invocation].time -= random.random_range(0..500_000_000);
        ops[completion].time += random.random_range(0..500_000_000);
        ops[invocation].process = Process::Client(process);
        ops[completion].process = Process::Client(process);
    }
    ops.sort_by_key(|op| op.time);
}

#[test]
fn the_recordings_pass() {
    let recordings = recordings();
    assert!(recordings.len() >= 5);
    for (name, ops) in recordings {
        assert_eq!(verdict(ops).validity, Validity::True, "{name}");
    }
}

/// Every checkpoint times out for 40 s, and the machine stalls for 16 s of them.
#[test]
fn timeouts_on_a_starved_machine_are_too_little_evidence() {
    const SECOND: i64 = 1_000_000_000;

    let mut ops = load(&folder().join("local-lock.edn.gz")).unwrap().ops;
    let checkpoint = ops.iter().find(|op| op.f == "checkpoint").unwrap().clone();
    for second in 20..60 {
        let invocation = Op { process: Process::Client(1_000 + second), time: second * SECOND, ..checkpoint.clone() };
        let timeout = Op { typ: OpType::Info, time: invocation.time + SECOND, ..invocation.clone() };
        ops.extend([invocation, timeout.with_error("deadline", "")]);
    }
    number(&mut ops);

    for start in [20, 32, 44] {
        let starvation = Starvation { stalls: vec![start * SECOND..=(start + 16) * SECOND] };
        let availability_of = Some(["n1", "n2", "n3"].map(String::from).into());
        let verdict = judge(&ops, &Options { starvation, availability_of, ..Options::default() }).unwrap();

        assert_eq!(verdict.doubts(Doubt::Unexplained), [""; 0]);
        assert!(verdict.may_be_repeated());
    }
}

#[test]
#[ignore = "slow"]
fn a_legal_edit_never_fails() {
    let mut verdicts: BTreeMap<(u32, Validity), usize> = BTreeMap::new();
    for (name, recorded) in recordings() {
        for (seed, rate) in seeds().flat_map(|seed| LOSS_RATES.map(|rate| (seed, rate))) {
            let mut random = ChaCha8Rng::seed_from_u64(seed);
            let mut ops = recorded.clone();
            lose_responses(&mut ops, rate, &mut random, |_| true);
            widen_intervals(&mut ops, &mut random);
            let verdict = verdict(ops);
            assert_eq!(verdict.violations().next(), None, "{name}, seed {seed}, {rate} lost");
            for line in verdict.doubts(Doubt::Unexplained).iter().filter(|line| line.starts_with('L')) {
                println!("{name}, seed {seed}, {rate} lost: {line}");
            }
            *verdicts.entry((rate, verdict.validity)).or_default() += 1;
        }
    }
    println!("{verdicts:?}");
    assert_eq!(verdicts.get(&(0, Validity::Unknown)), None, "wider intervals alone leave nothing undecided");
}

/// Applies an edit to a random call, and loses responses about other shards. `None` if the edit fits no call.
fn edited(recorded: &[Op], edit: &illegal::Edit, seed: u64) -> Option<(u64, Vec<Op>)> {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let all = calls(recorded).unwrap();
    let mut targets: Vec<&Call<'_>> = all.iter().filter(|call| call.completion.is_some()).collect();
    targets.shuffle(&mut random);
    let (target, completion) = targets.into_iter().find_map(|call| Some((call, (edit.apply)(call, &all)?)))?;
    let root = |call: &Call<'_>| Some(call.shard()?.split('~').next()?.to_owned());
    // Losing one of these could make the edit legal.
    let related = all.iter().filter(|call| match (root(call), root(target)) {
        (Some(own), Some(edited)) => own == edited,
        (None, _) if call.f() == "claim" => call.op_id() == target.op_id(),
        _ => call.input("run") == target.input("run") || call.f() == "delete-run",
    });
    let kept: HashSet<usize> = related.map(|call| call.at).collect();
    let mut ops = recorded.to_vec();
    let rate = LOSS_RATES[seed as usize % LOSS_RATES.len()];
    lose_responses(&mut ops, rate, &mut random, |call| !kept.contains(&call.at));
    let index = completion.index;
    ops[target.completed_at?] = completion;
    Some((index, ops))
}

#[test]
#[ignore = "slow"]
fn an_illegal_edit_never_passes_and_is_rarely_undecided() {
    let recordings = recordings();
    let mut total = 0;
    let mut passed = Vec::new();
    let mut undecided = Vec::new();
    for edit in illegal::EDITS {
        let before = total;
        for ((name, recorded), seed) in recordings.iter().flat_map(|history| seeds().map(move |seed| (history, seed))) {
            let Some((index, ops)) = edited(recorded, edit, seed) else { continue };
            let verdict = verdict(ops);
            let case = format!("{}: {name}, seed {seed}, op {index}", edit.name);
            total += 1;
            if verdict.validity == Validity::True || verdict.may_be_repeated() {
                passed.push(case);
            } else if verdict.validity < edit.expected {
                undecided.push(case);
            }
        }
        assert!(total > before, "no recording has a call for the edit: {}", edit.name);
    }
    println!("{total} edits, {} undecided: {undecided:#?}", undecided.len());
    assert!(passed.is_empty(), "{passed:#?}");
    assert!(undecided.len() * 100 < total);
}
