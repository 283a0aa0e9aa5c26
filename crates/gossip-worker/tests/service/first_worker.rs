//! The first example of the client's documentation, as a program of its own against a real node.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use gossip_client::{Client, Options, RunStatus, ShardSpec};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

mod example {
    include!("../../../gossip-client/examples/first_worker.rs");

    #[test]
    #[ignore = "a program of its own: the other test starts it"]
    fn runs() {
        main().unwrap();
    }
}

#[tokio::test]
async fn the_example_processes_every_shard_and_completes_the_run() {
    let mut node = Command::new(env!("CARGO_BIN_EXE_gossip-worker"))
        .args(["dev", "--listen", "127.0.0.1:0"])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let lines = BufReader::new(node.stdout.take().unwrap()).lines().map(Result::unwrap);
    let address = lines.filter_map(|line| Some(line.split_once("GOSSIP_ENDPOINTS=")?.1.to_string())).next().unwrap();
    let client = Client::connect(vec![address.clone()], Options::default()).await.unwrap();
    let shards = vec![ShardSpec::new("a", "", "m"), ShardSpec::new("b", "m", "")];
    client.create_run(client.op_id(), "demo", vec![]).await.unwrap();
    client.register_shards(client.op_id(), "demo", shards, true).await.unwrap();

    let program = std::env::current_exe().unwrap();
    let ended = Command::new(program)
        .args(["--exact", "first_worker::example::runs", "--ignored", "--nocapture"])
        .env("GOSSIP_ENDPOINTS", address)
        .output()
        .unwrap();
    let out = String::from_utf8(ended.stdout).unwrap();
    for line in ["a has ant", "a has cat", "b has owl", "b has rat", "2 shards done"] {
        assert!(out.contains(line), "{line}: {out}{}", String::from_utf8_lossy(&ended.stderr));
    }
    let run = client.get_run("demo", gossip_client::Consistency::Linearizable).await.unwrap().value;
    assert_eq!((run.status, run.counts.done), (RunStatus::Done, 2));
    kill(Pid::from_raw(node.id().cast_signed()), Signal::SIGTERM).unwrap();
    node.wait().unwrap();
}
