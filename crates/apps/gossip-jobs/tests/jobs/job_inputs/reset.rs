//! `run reset`.

use gossip_client::{Client, Options};
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::fixture::{Fixture, expect_exit, signal, until};

/// A job whose list has several blocks. Also returns the list.
fn job() -> (Fixture, String) {
    let fixture = Fixture::empty();
    let lines: String = (1..=4_000_u64).map(|n| format!("{:x}\n", n.wrapping_mul(0x9e37_79b9_7f4a_7c15))).collect();
    fixture.write("list", &lines);
    expect_exit(0, fixture.command("run create r --lines list --metadata mine --retain 1h").output());
    (fixture, lines)
}

fn work(fixture: &Fixture) -> String {
    expect_exit(0, fixture.command(r"work r --batch 2000 -- printf %s\n").output()).0
}

fn names(fixture: &Fixture) -> Value {
    fixture.node.json("run list")["runs"].as_array().unwrap().iter().map(|run| run["run"].clone()).collect()
}

#[test]
fn all_items_run_again_with_the_same_settings() {
    let (fixture, lines) = job();
    let fence = fixture.node.json("acquire r s0000 --worker w")["fence"].take();
    fixture.node.json(&format!("split-residual r s0000 --worker w --fence {fence} 0010"));
    fixture.node.json(&format!("release r s0000 --worker w --fence {fence}"));
    fixture.node.json("run limit r 3");
    assert_eq!(work(&fixture).len(), lines.len());

    assert_eq!(expect_exit(0, fixture.command("run reset r").output()).0, "r: 4,000 items to run again\n");
    assert_eq!(names(&fixture), json!(["r"]));
    assert_eq!(fixture.node.json("run progress r")["limit"], json!(3));
    let run = fixture.node.json("run get r");
    assert!(
        run["retention_ms"] == json!(3_600_000) && run["metadata"].as_str().unwrap().contains(r#":"mine""#),
        "{run}"
    );
    assert_eq!(work(&fixture), lines);
}

#[test]
fn a_refused_reset_changes_nothing() {
    let (fixture, lines) = job();
    let refused = |part: &str| {
        let (_, err) = expect_exit(1, fixture.command("run reset r").output());
        assert!(err.contains(part), "{err}");
    };
    let worker = fixture.worker("", "echo $$ > pids; exec sleep 600").spawn().unwrap();
    fixture.pids(1);
    refused("has workers");
    signal(&worker, Signal::SIGTERM);
    expect_exit(143, worker.wait_with_output());
    assert_eq!(work(&fixture).len(), lines.len());

    let used = fixture.node.json("run get r")["bytes"].as_u64().unwrap();
    fixture.node.json(&format!("quota set default --bytes {}", used + 10_000));
    refused("LIMIT_EXCEEDED");
    assert_eq!(names(&fixture), json!(["r"]));
    fixture.node.json("quota set default --bytes default");
    fixture.node.json("run create r.reset --ids 0..1");
    refused("needs the name r.reset");
    assert_eq!(fixture.node.json("run progress r")["items"]["done"], json!(4_000));
    fixture.node.json("run create pool --pool");
    assert!(fixture.node.ctl("run reset pool").err.contains("is not a job"));
    assert!(fixture.node.ctl("run reset gone").err.contains("RUN_NOT_FOUND"));
}

#[tokio::test]
async fn an_interrupted_reset_is_finished_by_repeating_it() {
    let (fixture, lines) = job();
    let client = Client::lazy(vec![fixture.node.process.address.clone()], Options::default()).unwrap();

    let mut job: Value =
        serde_json::from_slice(&client.get_run("r", Default::default()).await.unwrap().value.metadata).unwrap();
    let shards = client.list_shards("r", None, None, 100, Default::default()).await.unwrap().value.items;
    let spec = |shard: gossip_client::ShardInfo| gossip_client::ShardSpec {
        shard: shard.shard,
        range: shard.range,
        metadata: shard.metadata,
    };
    let roots: Vec<_> = shards.into_iter().map(spec).collect();

    let original: gossip_common::job::Job = serde_json::from_value(job.clone()).unwrap();
    job["metadata"] = json!({ "reset_of": "r", "metadata": "mine", "limit": 2 }).to_string().into();
    let copy: gossip_common::job::Job = serde_json::from_value(job).unwrap();
    let store = async |run: &str, job: &gossip_common::job::Job, count: usize| {
        client.create_run(client.op_id(), run, job.encode()).await.unwrap();
        client.register_shards(client.op_id(), run, roots[..count].to_vec(), count == roots.len()).await.unwrap();
    };

    for state in ["partly copied", "cancelled", "deleted", "partly created", "copy cancelled"] {
        store("r.reset", &copy, if state == "partly copied" { 1 } else { roots.len() }).await;
        if ["cancelled", "deleted", "partly created"].contains(&state) {
            fixture.node.json("run cancel r");
        }
        if ["deleted", "partly created"].contains(&state) {
            fixture.node.json("run delete r");
        }
        match state {
            "partly created" => store("r", &original, 1).await,
            "copy cancelled" => drop(fixture.node.json("run cancel r.reset")),
            _ => {}
        }
        expect_exit(0, fixture.command("run reset r").output());
        assert_eq!(names(&fixture), json!(["r"]), "{state}");
        let (out, _) = expect_exit(0, fixture.command("work r --dry-run -- {}").output());
        assert!(out == lines, "{state}");
    }
    assert_eq!(fixture.node.json("run progress r")["limit"], json!(2));
}

#[test]
fn a_worker_from_before_a_reset_does_not_continue() {
    let fixture = Fixture::with_job("--ids 0..5");
    let worker = fixture.worker("", "echo $$ > pids; until [ -e go ]; do sleep 0.05; done").spawn().unwrap();
    fixture.pids(1);
    signal(&worker, Signal::SIGSTOP);
    fixture.node.json("run cancel r");
    fixture.node.json("run reset r");
    signal(&worker, Signal::SIGCONT);
    fixture.write("go", "");
    assert!(expect_exit(5, worker.wait_with_output()).1.contains("created again"));
    until("it has released its shard", || fixture.node.json("run progress r")["leased"] == json!(0));
    assert_eq!(fixture.node.json("run progress r")["items"]["done"], json!(0));
}
