//! `gossipctl` as scripts use it: its command line, its exit codes, and its output against a real node.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod node;
mod quotas;

use std::net::TcpListener;
use std::process::Stdio;

use gossip_programs::until;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};

use node::{Ended, Node, gossipctl};

impl Ended {
    fn error(&self) -> Value {
        let value: Value = serde_json::from_str(&self.err).unwrap_or_else(|e| panic!("{e}: {self:?}"));
        value["error"].clone()
    }
}

#[test]
fn a_very_long_time_is_accepted() {
    let node = Node::start();
    node.json("--timeout 9999999d run create r --retain 500000000000y");
    node.json("--timeout 500000000000y run get r");
}

#[test]
fn an_invalid_command_line_exits_with_254_and_names_the_error() {
    for (line, part) in [
        ("claim r", "--worker"),
        ("checkpoint r s --worker w --fence 1 --key 0xz", "hexadecimal"),
        ("checkpoint r s --worker w --fence x --key k", "--fence"),
        ("claim r --worker w --lease 30", "30s"),
        ("--op-id 12 run start r", "32 hexadecimal digits"),
        ("shard register r a", "NAME:START..END"),
        ("shard list r --status gone", "parked"),
        ("--endpoints nowhere run list", "host:port"),
        ("--tls-ca /dev/zero run list", "more than 16 MiB"),
        ("", "Usage"),
    ] {
        let ended = gossipctl("127.0.0.1:1", line);
        assert_eq!(ended.code, 254, "{line}: {ended:?}");
        assert!(ended.err.contains(part), "{line}: {ended:?}");
        assert!(ended.out.is_empty());
        let ended = gossipctl("127.0.0.1:1", &format!("--json {line}"));
        assert_eq!(ended.code, 254, "{line}: {ended:?}");
        let error = ended.error();
        assert_eq!((&error["reason"], &error["definite"]), (&json!("USAGE"), &json!(true)), "{line}");
        assert!(error["message"].as_str().unwrap().contains(part), "{line}: {error}");
        assert!(ended.out.is_empty());
    }
}

#[test]
fn help_and_version_succeed() {
    let help = gossipctl("127.0.0.1:1", "--help");
    assert_eq!(help.code, 0);
    for part in ["Exit codes", "GOSSIP_ENDPOINTS", "split-residual", "transfer"] {
        assert!(help.out.contains(part), "{part}");
    }
    assert!(gossipctl("127.0.0.1:1", "--version").out.starts_with("gossipctl "));
}

#[test]
fn an_unreachable_node_exits_with_3_and_a_timeout_is_indefinite() {
    let closed = gossip_programs::free_address();
    for line in ["run list", "status", "run create r"] {
        let ended = gossipctl(&closed, &format!("--timeout 300ms {line}"));
        assert_eq!(ended.code, 3, "{line}: {ended:?}");
    }
    // The kernel accepts connections for this listener, but it never responds.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = silent.local_addr().unwrap().to_string();
    assert_eq!(gossipctl(&address, "--timeout 300ms run list").code, 3, "a read changes nothing");
    let op = "0123456789abcdef0123456789abcdef";
    let open = gossipctl(&address, &format!("--timeout 300ms --op-id {op} run create r"));
    assert_eq!(open.code, 2, "{open:?}");
    assert!(open.err.contains(&format!("--op-id {op}")), "{open:?}");
    let open = gossipctl(&address, &format!("--json --timeout 300ms --op-id {op} run create r"));
    assert_eq!((&open.error()["definite"], &open.error()["op_id"]), (&json!(false), &json!(op)));
}

#[test]
fn a_run_from_its_creation_to_its_deletion() {
    let node = Node::start();
    node.json("run create crawl --metadata weekly");
    node.json("shard register crawl a:..m b:m..t c:0x74.. --start");
    let grant = node.json("acquire crawl a --worker w1 --lease 1m");
    assert_eq!((&grant["fence"], &grant["start"], &grant["end"]), (&json!(1), &Value::Null, &json!("m")));
    node.json("renew crawl a --worker w1 --fence 1 --lease 2m");
    node.json("checkpoint crawl a --worker w1 --fence 1 --key dog --token 0x0001");
    let residual = node.json("split-residual crawl a --worker w1 --fence 1 f");
    assert_eq!(residual["children"][0]["start"], json!("f"));
    node.json("release crawl a --worker w1 --fence 1");
    assert!(residual["index"].as_u64() > grant["index"].as_u64() && grant["index"].as_u64() > Some(0));
    let shard = node.json(&format!("--at-least {} shard get crawl a", residual["index"]));
    for read in [&shard, &node.json("--stale --at-least 1 shard list crawl")] {
        assert!(read["index"].as_u64() >= residual["index"].as_u64(), "{read}");
    }
    assert_eq!(shard["stale"], json!(true));
    assert_eq!(shard["cursor"], json!({ "key": "dog", "token": "0x0001" }));
    assert_eq!((&shard["end"], &shard["lease"]), (&json!("f"), &Value::Null));
    let moved = |line: &str| node.ctl(line).out.lines().any(|line| line.contains(" ago"));
    assert!(shard["moved_ms"].is_u64() && moved("shard get crawl a") && moved("shard list crawl"));
    let tenants = node.json("tenants");
    assert_eq!(tenants["tenants"][0]["tenant"], json!("default"));
    assert_eq!(tenants["tenants"][0]["counts"]["active"], json!(4));

    let grant = node.json("acquire crawl b --worker w2");
    node.json(&format!("park crawl b --worker w2 --fence {} --reason odd", grant["fence"]));
    assert_eq!(node.json("shard list crawl --status parked")["shards"][0]["reason"], json!("odd"));
    assert_eq!(node.json("unpark crawl b")["fence"], json!(2));
    let grant = node.json("acquire crawl b --worker w2");
    let children = node.json(&format!("split-replace crawl b --worker w2 --fence {} p r", grant["fence"]));
    assert_eq!(children["children"].as_array().map(Vec::len), Some(3));

    let refused = node.ctl("--json run complete crawl");
    assert_eq!((refused.code, &refused.error()["reason"]), (1, &json!("RUN_UNFINISHED")));
    while node.json("run progress crawl")["active"] != json!(0) {
        let grant = node.json("claim crawl --worker w3");
        let shard = grant["shard"].as_str().unwrap();
        node.json(&format!("complete crawl {shard} --worker w3 --fence {}", grant["fence"]));
    }
    assert_eq!(node.json("run complete crawl")["status"], json!("done"));
    let watch = node.ctl("watch crawl");
    assert_eq!((watch.code, watch.out.trim()), (0, "crawl done: 6 of 6 shards done (100 %)"));
    assert_eq!(node.json("run list")["runs"][0]["metadata"], json!("weekly"));
    node.json("run delete crawl");
    let gone = node.ctl("run get crawl");
    assert_eq!((gone.code, gone.out.as_str()), (1, ""));
    assert!(gone.err.starts_with("gossipctl: RUN_NOT_FOUND"), "{gone:?}");
}

#[test]
fn a_repeated_op_id_gets_the_original_response() {
    let node = Node::start();
    node.json("run create r");
    node.json("shard register r s:.. --start");
    let op = "000000000000000000000000000000aa";
    let first = node.json(&format!("--op-id {op} claim r --worker w"));
    assert_eq!(node.json(&format!("--op-id {op} claim r --worker w")), first);
    let other = node.ctl(&format!("--json --op-id {op} claim r --worker x"));
    assert_eq!((other.code, &other.error()["reason"]), (1, &json!("OP_ID_CONFLICT")));
    let held = node.ctl("--json acquire r s --worker x");
    assert_eq!(
        (held.code, &held.error()["reason"], &held.error()["definite"]),
        (1, &json!("LEASE_HELD"), &json!(true))
    );
    assert!(held.error()["retry_after_ms"].as_u64() > Some(0));
}

#[test]
fn cluster_status_is_printed_as_a_table() {
    let node = Node::start();
    // Only a leader can serve this call, so a leader exists from here on.
    node.json("run list");
    let status = node.ctl("status");
    let lines: Vec<&str> = status.out.lines().collect();
    assert!(lines[0].starts_with("ENDPOINT") && lines[1].starts_with(&node.process.address), "{status:?}");
    assert!(lines[1].contains("leader"), "{status:?}");
    let members = node.json("members");
    let view = &members["views"][0];
    assert_eq!((&view["node"], &view["members"][0]["node"]), (&json!("n1"), &json!("n1")));
    assert_eq!(view["members"][0]["voter"], json!(true));
    assert_eq!(node.ctl("remove dev").code, 1, "the last voter stays");
    let both = format!("--endpoints {},127.0.0.1:1 --json status", node.process.address);
    let both = node.ctl(&both);
    assert_eq!((both.code, &both.json()["nodes"][1]["error"]["reason"]), (3, &json!("UNREACHABLE")));
}

#[test]
fn check_reports_its_verdict_and_deletes_its_run() {
    let node = Node::start();
    let figures = node.json("check --for 200ms --election-timeout-ms 60000");
    assert_eq!((&figures["fast_enough"], &figures["elections"]), (&json!(true), &json!(0)), "{figures}");
    assert!(figures["writes"].as_u64().unwrap() > 16, "{figures}");
    let slow = node.ctl("check --for 200ms --election-timeout-ms 0");
    assert_eq!((slow.code, slow.out.contains("too slow")), (4, true), "{slow:?}");
    let partly = node.ctl(&format!("--endpoints {},127.0.0.1:1 --json check --for 200ms", node.process.address)).json();
    assert_eq!((&figures["not_tested"], &partly["not_tested"]), (&json!([]), &json!(["127.0.0.1:1"])));
    let mut long = gossip_programs::command("gossipctl");
    let long = long.args(["--endpoints", &node.process.address, "check"]).stdout(Stdio::piped()).spawn().unwrap();
    until("the load", || {
        let runs = node.json("run list");
        runs["runs"][0]["run"].as_str().is_some_and(|run| node.ctl(&format!("shard get {run} 00")).out.contains("00/"))
    });
    kill(Pid::from_raw(long.id().cast_signed()), Signal::SIGINT).unwrap();
    assert!(!long.wait_with_output().unwrap().stdout.is_empty(), "no report after Ctrl-C");
    assert_eq!(node.json("run list")["runs"], json!([]));
}
