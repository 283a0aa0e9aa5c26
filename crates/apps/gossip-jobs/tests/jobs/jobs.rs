//! Jobs whose items succeed: creation, arguments, output, splits, limits and shutdown.

use std::fs::File;
use std::sync::Mutex;

use gossip_client::{Client, Options};
use nix::sys::signal::Signal;
use serde_json::json;
use tokio::sync::Barrier;

use super::fixture::{Fixture, STUBBORN, expect_exit, runs, signal, until};

#[test]
fn items_are_passed_as_text_and_run_once() {
    let fixture = Fixture::empty();
    let items = ["a b", "-n", "$(touch run)", "it's \"x\"; *", "{}", "ä", "a b"];
    fixture.write("list", format!("\u{feff}{}\r\n\r\n", items.join("\r\n")));
    let create = || fixture.command("run create r --lines list").output();
    assert_eq!(expect_exit(0, create()).0, "r: 7 items, active\n");
    let (out, _) =
        expect_exit(0, fixture.worker("", r#"printf '%s|%s|%s\n' "$1" "$GOSSIP_ITEM" {}"#).arg("{}").output());
    assert_eq!(out, items.map(|item| format!("{item}|{item}|{item}\n")).concat());
    assert!(!fixture.folder.path().join("run").exists());
    assert_eq!(expect_exit(0, fixture.command("wait r").output()).0, "r: 7 of 7, done\n");

    assert_eq!(expect_exit(0, create()).0, "r: 7 items, done\n");
    fixture.write("list", "another\n");
    assert!(expect_exit(1, create()).1.contains("already exists with different items"));
    assert!(expect_exit(254, fixture.command("run create e --lines -").output()).1.contains("empty"));
    assert_eq!(fixture.node.ctl("run get e").code, 1);
}

#[tokio::test]
async fn an_interrupted_creation_is_finished_by_repeating_it() {
    let fixture = Fixture::empty();
    let lines: String = (1..=6_000_u64).map(|n| format!("{:x}\n", n.wrapping_mul(0x9e37_79b9_7f4a_7c15))).collect();
    fixture.write("list", &lines);
    expect_exit(0, fixture.command("run create whole --lines list").output());
    // Copy the job's first shard into two open runs, as if `run create` had been killed at that point.
    let client = Client::lazy(vec![fixture.node.process.address.clone()], Options::default()).unwrap();
    let job = client.get_run("whole", Default::default()).await.unwrap().value;
    assert!(job.roots > 1);
    let first = client.get_shard("whole", "s0000", Default::default()).await.unwrap().value;
    for run in ["r", "started"] {
        client.create_run(client.op_id(), run, job.metadata.clone()).await.unwrap();
        let root = gossip_client::ShardSpec {
            shard: first.shard.clone(),
            range: first.range.clone(),
            metadata: first.metadata.clone(),
        };
        client.register_shards(client.op_id(), run, vec![root], run == "started").await.unwrap();
    }
    expect_exit(0, fixture.command("run create r --lines list").output());
    assert_eq!(expect_exit(0, fixture.command(r"work r --batch 500 -- printf %s\n").output()).0, lines);
    let (_, err) = expect_exit(1, fixture.command("run create started --lines list").output());
    assert!(err.contains("not all items were stored"), "{err}");
    let (_, err) = expect_exit(5, fixture.command("work started --batch 500 -- true").output());
    assert!(err.contains("has no shard for"), "{err}");
}

#[test]
fn batches_tile_the_range_and_their_output_is_not_interleaved() {
    let fixture = Fixture::with_job("--ids 50000..100001");
    let script = "echo $1; sleep 0.02; echo $2";
    let (out, _) = expect_exit(0, fixture.worker("-j 4 --batch 5000", script).args(["{from}", "{to}"]).output());
    let numbers: Vec<u64> = out.lines().map(|line| line.parse().unwrap()).collect();
    let mut batches = numbers.as_chunks::<2>().0.to_vec();
    batches.sort_unstable();
    let expected: Vec<_> = (50_000..100_001).step_by(5_000).map(|from| [from, (from + 5_000).min(100_001)]).collect();
    assert_eq!(batches, expected);
}

#[test]
fn idle_workers_take_over_part_of_a_busy_shard() {
    let fixture = Fixture::with_job("--ids 0..40");
    // The first four items finish only when all four run at once.
    let script = "echo $1; [ $1 -ge 4 ] && exit; touch $1; until ls 0 1 2 3 >/dev/null 2>&1; do sleep 0.05; done";
    let workers = [(); 2].map(|()| fixture.worker("-j 2 --stall 60s --tries 1", script).spawn().unwrap());
    let out = workers.map(|worker| expect_exit(0, worker.wait_with_output()).0).concat();
    let mut items: Vec<u32> = out.lines().map(|line| line.parse().unwrap()).collect();
    items.sort_unstable();
    assert_eq!(items, Vec::from_iter(0..40));
}

#[tokio::test]
async fn rust_workers_share_a_busy_shard_too() {
    let fixture = Fixture::with_shards("a:..");
    let client = Client::lazy(vec![fixture.node.process.address.clone()], Options::default()).unwrap();
    let keys = ["a", "b", "c", "d", "e", "f"];
    let seen = &Mutex::new(Vec::new());
    let barrier = &Barrier::new(2);
    let each = |key: &&'static str| {
        let key = *key;
        async move {
            if key < "c" {
                barrier.wait().await;
            }
            seen.lock().unwrap().push(key);
            Ok(())
        }
    };
    let work = |name| client.work("r", name, move |shard| async move { shard.for_each(&keys, each).await });
    let both = async { tokio::try_join!(work("one"), work("two")) };
    tokio::time::timeout(std::time::Duration::from_secs(60), both).await.unwrap().unwrap();
    seen.lock().unwrap().sort_unstable();
    assert_eq!(*seen.lock().unwrap(), keys);
}

#[test]
fn a_limit_bounds_the_commands_and_zero_pauses() {
    let fixture = Fixture::with_job("--ids 0..1000000");
    until("the cluster has its level", || fixture.node.ctl("run limit r 1").code == 0);
    let script = "mkdir lock || touch overlap; echo $1 >> seen; sleep 0.01; rmdir lock";
    let worker = fixture.worker("-j 3", script).spawn().unwrap();
    until("some items are done", || fixture.file("seen").lines().count() > 20);
    fixture.node.json("run limit r 0");
    until("the lease is released", || fixture.node.json("run progress r")["leased"] == json!(0));
    let done = fixture.file("seen").lines().count();
    assert_eq!(
        fixture.node.ctl("run progress r").out.lines().next(),
        Some(&*format!("r: {done} of 1,000,000, paused"))
    );
    assert!(!fixture.folder.path().join("overlap").exists());
    fixture.node.json("run cancel r --reason enough");
    assert!(expect_exit(5, worker.wait_with_output()).1.contains("r was cancelled: enough"));
    assert_eq!(
        ["wait r", "watch r", "run retry r", "run skip r"].map(|line| fixture.node.ctl(line).code),
        [5, 5, 1, 1]
    );
}

#[test]
fn an_item_whose_output_is_lost_is_not_done() {
    let fixture = Fixture::with_job("--ids 0..3");
    let (reader, closed) = std::io::pipe().unwrap();
    drop(reader);
    expect_exit(255, fixture.command("work r -- echo").stdout(closed).output());
    expect_exit(255, fixture.command("work r -- echo").stdout(File::create("/dev/full").unwrap()).output());
    assert!(expect_exit(254, fixture.command("work r -- ./missing").output()).1.contains("cannot start ./missing"));
    let (out, _) = expect_exit(0, fixture.worker("", "echo $1; head -c 1500000 /dev/zero").output());
    let mut items: Vec<_> = out.split(&"\0".repeat(1_500_000)).collect();
    items.sort_unstable();
    assert!(items == ["", "0\n", "1\n", "2\n"]);
}

#[test]
fn no_process_outlives_its_worker_or_the_grace_period() {
    for sent in [Signal::SIGTERM, Signal::SIGKILL] {
        let fixture = Fixture::with_job("--ids 0..1");
        let mut worker = fixture.worker("--grace 200ms", STUBBORN).spawn().unwrap();
        let pids = fixture.pids(3);
        signal(&worker, sent);
        assert_eq!(worker.wait().unwrap().code(), (sent == Signal::SIGTERM).then_some(143));
        until("all have exited", || !pids.iter().any(|pid| runs(*pid)));
        assert_eq!(fixture.node.json("run progress r")["items"]["left"], json!(1));
    }
}

#[test]
fn an_items_fence_rises_with_each_holder_even_after_a_split() {
    let fixture = Fixture::with_job("--ids 0..8");
    // Give the root shard a higher fence than its children will have.
    for _ in 0..3 {
        let fence = fixture.node.json("acquire r s0 --worker w")["fence"].clone();
        fixture.node.json(&format!("release r s0 --worker w --fence {fence}"));
    }
    let mut first = fixture
        .worker("--label l --lease 2s", "echo $GOSSIP_FENCE >> before; [ $1 = 0 ] || sleep 600")
        .spawn()
        .unwrap();
    until("two items have started", || fixture.file("before").lines().count() == 2);
    first.kill().unwrap();
    first.wait().unwrap();
    let (after, _) = expect_exit(0, fixture.worker("--label l -j 4", "echo $GOSSIP_FENCE").output());
    let fences = |text: &str| text.lines().map(|line| line.parse().unwrap()).collect::<Vec<u64>>();
    assert!(fences(&fixture.file("before")).iter().max() < fences(&after).iter().min(), "{after}");
}

#[test]
fn a_worker_does_not_continue_in_another_job_of_the_same_name() {
    let fixture = Fixture::with_job("--ids 0..5");
    let worker = fixture.worker("", "echo $$ > pids; until [ -e go ]; do sleep 0.05; done").spawn().unwrap();
    fixture.pids(1);
    // A running worker could notice that the run is cancelled or missing, and exit for that reason.
    signal(&worker, Signal::SIGSTOP);
    for line in ["run cancel r", "run delete r", "run create r --ids 100..105"] {
        fixture.node.json(line);
    }
    signal(&worker, Signal::SIGCONT);
    fixture.write("go", "");
    assert!(expect_exit(5, worker.wait_with_output()).1.contains("created again"));
    assert_eq!(fixture.node.json("run progress r")["items"]["done"], json!(0));
}
