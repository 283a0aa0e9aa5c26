//! Benchmarks the history checker: EDN parsing against `clojure-reader`, and linearizability checking against
//! Porcupine. Porcupine gets the same histories, and a model of their operations (`porcupine/main.go`).

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use gossip_check::history::{Call, Op, OpType, calls, read_str, write};
use gossip_check::judge::{Options, Validity, judge};
use gossip_check::search::Partitions;
use gossip_check::synthetic::generate::{self, Shape};
use gossip_check::synthetic::{Register, RegisterInput, RegisterOutput};
use gossip_check::wgl::{Entry, Limits, Outcome, check};
use serde_json::{Value, json};

const SHAPE: Shape = Shape { seed: 1, shards: 1, clients: 10, operations: 5_000, lost: 2 };

/// Prints all tables.
pub(crate) fn print() -> Result<()> {
    parsing()?;
    searching()?;
    long_runs()
}

/// The time for each call must not grow with the length of the history.
fn long_runs() -> Result<()> {
    println!("Reading and judging a run under partitions, seconds");
    println!("  {:>9} {:>9} {:>8} {:>8} {:>15}", "calls", "lost", "read", "judge", "one wrong fence");
    let options = Options { availability_of: Some(["n1", "n2", "n3"].map(String::from).into()), ..Options::default() };
    let time_verdict = |ops: &[Op], expected: Validity| {
        let begun = Instant::now();
        let validity = judge(ops, &options)?.validity;
        ensure!(validity == expected, "the verdict is {}, but must be {}", validity.word(), expected.word());
        Ok(begun.elapsed().as_secs_f64())
    };
    for count in [250_000, 500_000, 1_000_000] {
        let mut text = Vec::new();
        write(&mut text, &generate::under_partitions(1, count))?;
        let begun = Instant::now();
        let mut ops = read_str(&String::from_utf8(text)?)?;
        let reading = begun.elapsed().as_secs_f64();
        let lost = ops.iter().filter(|op| op.is_client() && op.typ == OpType::Info).count();
        let correct = time_verdict(&ops, Validity::True)?;
        let grant = ops.iter_mut().rfind(|op| op.f == "claim" && op.typ == OpType::Ok).context("no grant")?;
        grant.value = grant.value.clone().with("fence", 0);
        let wrong = time_verdict(&ops, Validity::False)?;
        println!("  {count:9} {lost:9} {reading:8.1} {correct:8.1} {wrong:15.1}");
    }
    println!();
    Ok(())
}

fn parsing() -> Result<()> {
    let ops = generate::shards(&Shape { shards: 100, operations: 100_000, ..SHAPE });
    let mut text = Vec::new();
    write(&mut text, &ops)?;
    let text = String::from_utf8(text)?;
    let begun = Instant::now();
    let read = read_str(&text)?.len();
    let ours = begun.elapsed().as_secs_f64();
    ensure!(read == ops.len(), "{read} of {} ops were read", ops.len());
    let begun = Instant::now();
    for line in text.lines() {
        let op = clojure_reader::edn::read_string(line);
        ensure!(op.is_ok(), "clojure-reader cannot read {line}");
    }
    let theirs = begun.elapsed().as_secs_f64();
    let megabytes = text.len() as f64 / 1e6;
    println!("Reading a history of {read} ops, {megabytes:.1} MB of EDN; ours also checks each op's fields");
    for (name, seconds) in [("gossip-check", ours), ("clojure-reader", theirs)] {
        println!("  {name:16} {:9.0} ops/s {:7.1} MB/s", read as f64 / seconds, megabytes / seconds);
    }
    println!("  gossip-check is {:.2}x as fast\n", theirs / ours);
    Ok(())
}

fn searching() -> Result<()> {
    let peer = Porcupine::build()?;
    println!("Searching for a linearization, seconds; Porcupine is given the history partitioned by shard");
    println!("  {:44} {:>8} {:>10} {:>10} {:>10} {:>8}", "history", "verdict", "apart", "search", "Porcupine", "ratio");
    let whole = Shape { shards: 100, operations: 100_000, ..SHAPE };
    for (name, shape) in [
        ("100 shards, 100,000 calls, 2 in 1,000 lost", whole),
        ("one shard, 10 clients, 5,000 calls, 2 lost", SHAPE),
        ("one shard, 10 clients, 5,000 calls", Shape { lost: 0, ..SHAPE }),
    ] {
        let ops = generate::shards(&shape);
        row(name, time_shards(&ops)?, peer.as_ref(), || shards_for_peer(&ops))?;
    }
    let lied = with_a_lie(generate::shards(&whole))?;
    row("100 shards, 100,000 calls, one wrong read", time_shards(&lied)?, peer.as_ref(), || shards_for_peer(&lied))?;
    for (name, lost) in [("register, 10 clients, 5,000 calls", 0), ("register, 10 clients, 5,000 calls, 2 lost", 2)] {
        let entries = generate::register(&Shape { lost, ..SHAPE });
        let begun = Instant::now();
        let outcome = check(&Register::default(), &entries, Limits::default());
        let took = Seconds { apart: 0.0, search: begun.elapsed().as_secs_f64() };
        row(name, (verdict(&outcome), took), peer.as_ref(), || Ok(register_for_peer(&entries)))?;
    }
    println!();
    Ok(())
}

/// A duration in seconds.
struct Seconds {
    apart: f64,
    search: f64,
}

fn row(
    name: &str,
    (verdict, ours): (&str, Seconds),
    peer: Option<&Porcupine>,
    history: impl FnOnce() -> Result<Value>,
) -> Result<()> {
    print!("  {name:44} {verdict:>8} {:10.4} {:10.4}", ours.apart, ours.search);
    match peer {
        None => println!("    skipped (go is not installed, or its modules are unavailable)"),
        Some(peer) => {
            let (said, theirs) = peer.judge(&history()?)?;
            ensure!(said == verdict, "the verdicts on {name:?} differ: Porcupine {said}, gossip-check {verdict}");
            println!(" {theirs:10.4} {:7.1}x", theirs / ours.search);
        }
    }
    Ok(())
}

fn time_shards(ops: &[Op]) -> Result<(&'static str, Seconds)> {
    let begun = Instant::now();
    let parts = Partitions::new(ops)?;
    let apart = begun.elapsed().as_secs_f64();
    let begun = Instant::now();
    let checked = parts.search(Limits::default());
    let took = Seconds { apart, search: begun.elapsed().as_secs_f64() };
    let verdict = match checked.validity() {
        Validity::True => "Ok",
        Validity::False => "Illegal",
        Validity::Unknown => "Unknown",
    };
    Ok((verdict, took))
}

/// The verdict, in Porcupine's wording.
fn verdict<S>(outcome: &Outcome<S>) -> &'static str {
    match outcome {
        Outcome::Linearizable(_) => "Ok",
        Outcome::Illegal(_) => "Illegal",
        Outcome::Unknown(_) => "Unknown",
    }
}

/// Corrupts one read, two thirds into the history, so that it returns a fence that was never granted.
fn with_a_lie(mut ops: Vec<Op>) -> Result<Vec<Op>> {
    let from = ops.len() * 2 / 3;
    let read = ops[from..].iter_mut().find(|op| op.f == "read-shard" && op.value.some("fence").is_some());
    let read = read.context("the last third of the history has no read")?;
    read.value = read.value.clone().with("fence", 1_000_000);
    Ok(ops)
}

/// Porcupine, built with the installed `go`.
struct Porcupine {
    program: PathBuf,
    _folder: tempfile::TempDir,
}

impl Porcupine {
    /// Returns `None` if Porcupine cannot be built.
    fn build() -> Result<Option<Self>> {
        let folder = tempfile::tempdir()?;
        let program = folder.path().join("judge");
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("porcupine");
        let built = Command::new("go")
            .args(["build", "-o"])
            .arg(&program)
            .arg(".")
            .current_dir(source)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .status();
        Ok(built.is_ok_and(|status| status.success()).then_some(Self { program, _folder: folder }))
    }

    /// Porcupine's verdict, and the seconds that its search took.
    fn judge(&self, history: &Value) -> Result<(String, f64)> {
        let mut child = Command::new(&self.program).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let mut input = child.stdin.take().context("cannot open Porcupine's stdin")?;
        input.write_all(&serde_json::to_vec(history)?)?;
        drop(input);
        let output = child.wait_with_output()?;
        ensure!(output.status.success(), "Porcupine exited with {}", output.status);
        let said = String::from_utf8(output.stdout)?;
        let (verdict, seconds) = said.trim().split_once(' ').context("Porcupine must print two words")?;
        Ok((verdict.to_owned(), seconds.parse()?))
    }
}

fn shards_for_peer(ops: &[Op]) -> Result<Value> {
    let calls = calls(ops)?;
    let mut by_shard: BTreeMap<_, Vec<&Call<'_>>> = BTreeMap::new();
    for call in calls.iter().filter(|call| call.ok() || (call.open() && call.f() != "read-shard")) {
        by_shard.entry(call.shard()).or_default().push(call);
    }
    let roots = calls.iter().find_map(|call| call.input("shards")?.items()).context("no registration")?;
    let parts = roots.iter().filter_map(|root| {
        let text = |key| root.get(key)?.as_str();
        Some(shard_part([text("start"), text("end")], by_shard.get(&Some(text("shard")?.into()))?))
    });
    Ok(json!({ "model": "shard", "parts": parts.collect::<Vec<_>>() }))
}

/// Adds hints that keep Porcupine's search small: the fences that acquires without a response may have created, and the
/// fences with an unanswered renewal.
fn shard_part([start, end]: [Option<&str>; 2], calls: &[&Call<'_>]) -> Value {
    let fences = |is_wanted: fn(&Call<'_>) -> bool| -> BTreeSet<i64> {
        calls.iter().filter(|call| is_wanted(call)).filter_map(|call| call.output_int("fence")).collect()
    };
    let told = fences(|call| call.f() == "acquire");
    let unsure = fences(|call| call.f() == "renew" && call.open());
    let highest = fences(|_| true).pop_last().unwrap_or(0);
    let lost: Vec<i64> = (1..=highest).filter(|fence| !told.contains(fence)).collect();
    let mut ops = vec![op(0, Some(1), "create", &json!({}), &json!({}))];
    ops.extend(calls.iter().map(|call| shard_op(call)));
    json!({ "start": start, "end": end, "lost_fences": lost, "unsure": unsure, "ops": ops })
}

fn shard_op(call: &Call<'_>) -> Value {
    let f = match call.f() {
        "acquire" => "grant",
        "read-shard" => "read",
        f => f,
    };
    let text = |key| call.output(key)?.as_str();
    let number = |key| call.output_int(key);
    let worker = text("worker").and_then(|name| name.strip_prefix('w')?.parse::<i64>().ok());
    let input = json!({ "worker": worker, "fence": number("fence"), "cursor": text("cursor") });
    let output = json!({
        "fence": number("fence"), "cursor": text("cursor"), "granted": number("granted"), "deadline": number("deadline"),
    });
    op(call.at as u64, call.ok().then(|| call.end() as u64), f, &input, &output)
}

fn register_for_peer(entries: &[Entry<RegisterInput, RegisterOutput>]) -> Value {
    let ops = entries.iter().map(|entry| {
        let (f, input) = match entry.input {
            RegisterInput::Read => ("read", json!({})),
            RegisterInput::Write(to) => ("write", json!({ "to": to })),
            RegisterInput::Cas(from, to) => ("cas", json!({ "from": from, "to": to })),
        };
        let output = match entry.output {
            None | Some(RegisterOutput::Written) => json!({}),
            Some(RegisterOutput::Read(value)) => json!({ "value": value }),
            Some(RegisterOutput::Swapped(swapped)) => json!({ "swapped": swapped }),
        };
        op(entry.invoked, entry.answered, f, &input, &output)
    });
    json!({ "model": "register", "parts": [{ "ops": ops.collect::<Vec<_>>() }] })
}

fn op(invoked: u64, answered: Option<u64>, f: &str, input: &Value, output: &Value) -> Value {
    json!({ "invoked": invoked, "answered": answered, "f": f, "input": input, "output": output })
}
