//! Edits that make a correct history incorrect. Each replaces the completion of one call.

use gossip_check::history::{Call, Map, Op, OpType, Value};
use gossip_check::judge::Validity;

/// Returns the wrong completion of a call, given all calls, or `None` if the edit does not apply to it.
type Apply = fn(&Call<'_>, &[Call<'_>]) -> Option<Op>;

pub(crate) struct Edit {
    pub(crate) name: &'static str,
    pub(crate) apply: Apply,
    pub(crate) expected: Validity,
}

const fn violation(name: &'static str, apply: Apply) -> Edit {
    Edit { name, apply, expected: Validity::False }
}

/// An error without a log position says nothing about the state, so it violates no guarantee.
const fn unexplained(name: &'static str, apply: Apply) -> Edit {
    Edit { name, apply, expected: Validity::Unknown }
}

const GRANTS: &[&str] = &["acquire", "claim"];
const WRITES: &[&str] = &["checkpoint", "release", "complete", "park"];
const SPLITS: &[&str] = &["split-replace", "split-residual"];
const RUN_CHANGES: &[&str] = &["create-run", "register", "cancel-run", "fail-run", "complete-run"];

pub(crate) const EDITS: &[Edit] = &[
    // One field of a response.
    violation("a reused fence", |call, all| add(call, GRANTS, "fence", -1).filter(|_| follows_a_grant(call, all))),
    violation("a skipped fence", |call, all| add(call, GRANTS, "fence", 1).filter(|_| is_used(call, all))),
    violation("the fence of an unpark", |call, _| add(call, &["unpark"], "fence", -1)),
    violation("the deadline of a grant", |call, _| add(call, GRANTS, "deadline", 1)),
    violation("the deadline of a renewal", |call, _| add(call, &["renew"], "deadline", -1)),
    violation("the time of a grant", |call, _| add(call, GRANTS, "granted", -1)),
    violation("the start of a grant", |call, _| change(call, GRANTS, "start", other_key)),
    violation("the end of a grant", |call, _| change(call, GRANTS, "end", other_key)),
    violation("the cursor of a grant", |call, _| change(call, GRANTS, "cursor", other_key)),
    violation("the children of a split", |call, _| change(call, SPLITS, "children", without_first)),
    violation("a residual", |call, _| change(call, SPLITS, "residual", |old| Some(old.clone().with("start", "00")))),
    violation("the roots of a run", |call, _| add(call, RUN_CHANGES, "roots", 1)),
    violation("the counts of a run", |call, _| {
        change(call, RUN_CHANGES, "counts", |old| Some(old.clone().with("done", old.get("done")?.as_i64()? + 1)))
    }),
    violation("the status of a run", |call, _| change(call, &["read-run"], "status", other_status)),
    violation("the status in a read", |call, _| change(call, &["read-shard"], "status", other_status)),
    violation("the cursor in a read", |call, _| change(call, &["read-shard"], "cursor", other_key)),
    violation("the holder in a read", |call, _| change(call, &["read-shard"], "worker", |_| Some("stranger".into()))),
    // A forbidden write is accepted.
    violation("an old fence is accepted", |call, _| accept(call, "fence-mismatch")),
    violation("an expired lease is accepted", |call, _| accept(call, "lease-expired")),
    violation("an ended shard is changed", |call, _| accept(call, "shard-terminal")),
    violation("a cursor moves back", |call, _| accept(call, "cursor-regression")),
    // A wrong rejection.
    violation("a live lease is expired", |call, _| reject(effect(call, WRITES)?, "lease-expired")),
    violation("a valid fence is rejected", |call, _| reject(effect(call, WRITES)?, "fence-mismatch")),
    violation("a free shard is parked", |call, _| reject(effect(call, &["acquire"])?, "shard-parked")),
    violation("an ended shard is held", |call, _| reject(rejection(call, GRANTS, "shard-terminal")?, "lease-held")),
    violation("a held shard is missing", |call, _| reject(rejection(call, GRANTS, "lease-held")?, "shard-not-found")),
    violation("an active run has ended", |call, _| reject(effect(call, GRANTS)?, "run-ended")),
    violation("a retry is rejected", |call, _| reject(repetition(call)?, "op-id-conflict")),
    // A lost, duplicated or unrequested effect.
    violation("a cursor is lost", |call, _| {
        change(call, GRANTS, "cursor", |old| (!old.is_nil()).then_some(Value::Nil))
    }),
    violation("a retry takes effect again", |call, all| {
        let retry = repetition(call)?;
        all.iter()
            .any(|other| log(other, "index") == log(call, "effect") && other.op_id() == call.op_id())
            .then_some(())?;
        Some(with_log(retry, "effect", log(call, "index")?))
    }),
    violation("a failed call took effect", |call, all| {
        let ended = effect(call, &["complete", "split-replace"])?;
        let is_only_attempt = all.iter().filter(|other| other.op_id() == call.op_id()).count() == 1;
        let is_seen = same_shard(call, all).any(|other| other.reason().as_deref() == Some("shard-terminal"));
        let is_completion = |other: &Call<'_>| other.f() == "complete-run" && other.ok();
        let has_completed = all.iter().any(|other| other.input("run") == call.input("run") && is_completion(other));
        (is_only_attempt && is_seen && has_completed).then(|| without_position(ended, "not-leader"))
    }),
    // The order of calls, and the holders' beliefs.
    violation("a write precedes an earlier one", |call, all| {
        let index = earlier_entry(call, all)?;
        Some(with_log(with_log(effect(call, WRITES)?, "index", index), "effect", index))
    }),
    violation("a stale read", |call, all| {
        let read = success(call, &["read-shard"]).filter(|_| !call.input("stale").is_some_and(Value::is_truthy))?;
        Some(with_log(read, "index", earlier_entry(call, all)? - 1))
    }),
    violation("a belief outlasts its lease", |call, all| {
        let longer = add(call, GRANTS, "believed-until", 1_000_000_000_000)?;
        let is_own = |other: &Call<'_>| other.input("fence") == call.output("fence");
        let is_kept =
            same_shard(call, all).filter(|other| is_own(other)).all(|other| other.failed() || other.f() == "renew");
        let is_next = |other: &Call<'_>| {
            other.at > call.end()
                && other.output_int("fence") > call.output_int("fence")
                && other.output_int("believed-until") > other.end_time()
        };
        (is_kept && same_shard(call, all).any(is_next)).then_some(longer)
    }),
    // Listings.
    violation("a listing omits a shard", |call, _| change(call, &["read-run"], "shards", without_first)),
    violation("a listing repeats a shard", |call, _| change(call, &["read-run"], "shards", with_first_twice)),
    violation("a listing has one shard in place of another", |call, _| {
        change(call, &["read-run"], "shards", |old| with_first_twice(&without_first(old)?))
    }),
    // Errors without a log position.
    unexplained("an internal error", |call, _| Some(without_position(success(call, &["read-shard"])?, "internal"))),
    unexplained("a rejection outside the log", |call, _| {
        Some(without_position(rejection(call, GRANTS, "shard-terminal")?, "lease-held"))
    }),
    // Gossip, scans, jobs and locks.
    violation("a wrong address", |call, _| change_view(call, "address", Value::map([("value", "elsewhere:1")]))),
    violation("an outdated final view", |call, all| {
        let outdated = change_view(call, "applied", Value::map([("version", 0)]))?;
        (all.iter().rfind(|other| other.f() == "read-view")?.at == call.at).then_some(outdated)
    }),
    violation("a missed file", |call, _| change(call, &["read-report"], "scanned", without_first)),
    violation("a duplicate secret", |call, _| change(call, &["read-report"], "found", with_first_twice)),
    violation("a job without work", |call, _| {
        change(call, &["read-job"], "processed", |_| Some(Value::Vec(Vec::new())))
    }),
    violation("an empty set", |call, _| change(call, &["read-set"], "elements", |_| Some(Value::Vec(Vec::new())))),
    violation("an invented element", |call, _| {
        change(call, &["read-set"], "elements", |old| Some([old.items()?, &[Value::Int(-1)]].concat().into()))
    }),
];

fn log(call: &Call<'_>, key: &str) -> Option<i64> {
    call.completion?.ext.get("log")?.get(key)?.as_i64()
}

fn with_log(mut op: Op, key: &str, index: i64) -> Op {
    op.ext.set("log", op.ext.get("log").unwrap().clone().with(key, index));
    op
}

fn success(call: &Call<'_>, kinds: &[&str]) -> Option<Op> {
    call.completion.filter(|_| call.ok() && kinds.contains(&call.f())).cloned()
}

fn effect(call: &Call<'_>, kinds: &[&str]) -> Option<Op> {
    success(call, kinds).filter(|_| log(call, "effect") == log(call, "index"))
}

fn repetition(call: &Call<'_>) -> Option<Op> {
    success(call, WRITES).filter(|_| log(call, "effect") != log(call, "index"))
}

fn rejection(call: &Call<'_>, kinds: &[&str], reason: &str) -> Option<Op> {
    call.completion.filter(|_| kinds.contains(&call.f()) && call.reason().as_deref() == Some(reason)).cloned()
}

fn change(call: &Call<'_>, kinds: &[&str], key: &str, new: impl Fn(&Value) -> Option<Value>) -> Option<Op> {
    let op = success(call, kinds)?;
    let value = new(op.value.get(key)?)?;
    Some(Op { value: op.value.with(key, value), ..op })
}

fn add(call: &Call<'_>, kinds: &[&str], key: &str, amount: i64) -> Option<Op> {
    change(call, kinds, key, |old| Some(Value::Int(old.as_i64()? + amount)))
}

fn accept(call: &Call<'_>, reason: &str) -> Option<Op> {
    let op = Op { typ: OpType::Ok, error: None, ..rejection(call, WRITES, reason)? };
    Some(with_log(op, "effect", log(call, "index")?))
}

fn reject(op: Op, reason: &str) -> Option<Op> {
    op.ext.get("log")?;
    Some(with_log(Op { typ: OpType::Fail, ..op }, "effect", 0).with_error(reason, ""))
}

fn without_position(op: Op, reason: &str) -> Op {
    Op { typ: OpType::Fail, ext: Map::new(), ..op }.with_error(reason, "")
}

/// Replaces an entry of another node in a view.
fn change_view(call: &Call<'_>, key: &str, entry: Value) -> Option<Op> {
    change(call, &["read-view"], "view", |view| {
        let reader = call.input("node")?.name();
        let (node, entries) = view.as_map()?.iter().find(|(node, _)| node.name() != reader)?;
        let (key, _) = entries.as_map()?.iter().find(|(name, _)| name.name() == Some(key))?;
        let mut entries = entries.as_map()?.clone();
        entries.insert(key.clone(), entry.clone());
        let mut view = view.as_map()?.clone();
        view.insert(node.clone(), entries.into());
        Some(view.into())
    })
}

fn other_key(_: &Value) -> Option<Value> {
    Some("0123456789abcdef01".into())
}

fn other_status(old: &Value) -> Option<Value> {
    Some(Value::keyword(if old.name()? == "active" { "done" } else { "active" }))
}

fn without_first(list: &Value) -> Option<Value> {
    Some(list.items()?.get(1..)?.to_vec().into())
}

fn with_first_twice(list: &Value) -> Option<Value> {
    let items = list.items()?;
    Some([items.get(..1)?, items].concat().into())
}

fn same_shard<'c, 'a>(call: &'c Call<'_>, all: &'c [Call<'a>]) -> impl Iterator<Item = &'c Call<'a>> {
    all.iter().filter(|other| other.shard() == call.shard())
}

fn follows_a_grant(call: &Call<'_>, all: &[Call<'_>]) -> bool {
    let previous = call.output_int("fence").map(|fence| fence - 1);
    same_shard(call, all).any(|other| GRANTS.contains(&other.f()) && other.output_int("fence") == previous)
}

/// Whether a write succeeded under this grant.
fn is_used(call: &Call<'_>, all: &[Call<'_>]) -> bool {
    same_shard(call, all).any(|other| success(other, WRITES).is_some() && other.input("fence") == call.output("fence"))
}

/// An entry about the same shard that was acknowledged before this call began.
fn earlier_entry(call: &Call<'_>, all: &[Call<'_>]) -> Option<i64> {
    let earlier = same_shard(call, all).filter(|other| other.end() < call.at && other.op_id().is_some());
    earlier.filter_map(|other| log(other, "index")).max()
}
