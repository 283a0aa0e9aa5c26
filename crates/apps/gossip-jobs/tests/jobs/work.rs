//! `gossipctl work` on shards that were registered by hand. No process of a command may outlive its lease.

use std::fs;
use std::process::Stdio;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use serde_json::json;

use super::fixture::{Fixture, STUBBORN, expect_exit, runs, signal, texts, until};

#[test]
fn a_short_shell_script_works_as_a_worker() {
    let fixture = Fixture::with_shards("a:..m b:m..");
    fs::create_dir(fixture.folder.path().join("corpus")).unwrap();
    let names = ["Zoo", "ant", "a b", "m", "mouse", "zebra", "10", "9"];
    names.iter().for_each(|name| fs::write(fixture.folder.path().join("corpus").join(name), "x AKIA y\n").unwrap());
    let script = r#"ls corpus | gossipctl todo | while IFS= read -r file; do
        grep -H AKIA "corpus/$file"; echo "checkpoint $file" >&3
    done"#;
    let ended = fixture.worker("", script).output().unwrap();
    let (out, err) = texts(&ended);
    assert_eq!(ended.status.code(), Some(0), "{err}");
    let found: Vec<_> = out.lines().map(|line| line.split([':', '/']).nth(1).unwrap()).collect();
    assert_eq!(found, ["10", "9", "Zoo", "a b", "ant", "m", "mouse", "zebra"]);
    assert_eq!(fixture.node.json("run get r")["status"], json!("done"));
    assert_eq!(fixture.shard("a")["cursor"]["key"], json!("ant"));
    // A slow machine adds reports on the wait.
    let events: Vec<_> = err.lines().filter(|line| !line.contains("waiting for a shard")).collect();
    assert_eq!(events, ["gossipctl: a completed", "gossipctl: b completed"]);
}

#[test]
fn the_exit_code_decides_and_the_environment_describes_the_shard() {
    let fixture = Fixture::with_shards("a:..m b:m..0xff00");
    // The first lease of a shard has the cluster's offset plus 1.
    let script = r#"[ -e offset ] || echo $((GOSSIP_FENCE - 1)) > offset; lease=$GOSSIP_SHARD.$((GOSSIP_FENCE - $(cat offset)))
        env | grep ^GOSSIP_ | sort > "$lease"
        case $lease in
            a.1) printf 'checkpoint-hex 6b' >&3; exit 75 ;;
            b.*) [ -e fixed ] || { printf 'one\n\033[1;31mno %2000s disk\033[0m\n' . >&2; exit 3; } ;;
        esac"#;
    let worker = fixture.worker("--worker me", script).spawn().unwrap();
    until("b is parked", || fixture.shard("b")["status"] == json!("parked"));
    let reason = fixture.shard("b")["reason"].as_str().unwrap().to_string();
    assert!(reason.starts_with("no  ") && reason.len() <= 1_024 && !reason.contains('\x1b'), "{reason:?}");
    fs::write(fixture.folder.path().join("fixed"), "").unwrap();
    fixture.node.json("unpark r b");
    let ended = worker.wait_with_output().unwrap();
    assert_eq!(ended.status.code(), Some(0), "{:?}", texts(&ended));

    let first = fixture.file("a.1");
    for line in ["RUN=r", "SHARD=a", "WORKER=me", "START=", "END=6d", "END_TEXT=m", "CURSOR=", "TENANT=default"] {
        assert!(first.contains(&format!("GOSSIP_{line}\n")), "{line}: {first}");
    }
    let second = fixture.file("a.2");
    let resumes = second.contains("GOSSIP_CURSOR=6b\n") && second.contains("GOSSIP_CURSOR_TEXT=k\n");
    assert!(resumes, "where the last one stopped: {second}");
    let third = fixture.file("b.1");
    assert!(third.contains("GOSSIP_END=ff00\n") && !third.contains("GOSSIP_END_TEXT"), "no text: {third}");
}

#[test]
fn nothing_of_a_command_outlives_gossipctl() {
    let fixture = Fixture::with_shards("a:..");
    let mut worker = fixture.worker("--grace 200ms", STUBBORN).spawn().unwrap();
    let pids = fixture.pids(3);
    worker.kill().unwrap();
    worker.wait().unwrap();
    until("all have ended", || !pids.iter().any(|pid| runs(*pid)));
}

#[test]
fn a_lost_lease_kills_a_command_that_ignores_signals() {
    let fixture = Fixture::with_shards("a:..");
    let lease = Duration::from_secs(5);
    let mut worker = fixture.worker("--lease 5s", STUBBORN).spawn().unwrap();
    let pids = fixture.pids(3);
    fixture.node.process.pause();
    let paused = Instant::now();
    until("all have ended", || !pids.iter().any(|pid| runs(*pid)));
    let lasted = paused.elapsed();
    fixture.node.process.signal(Signal::SIGCONT);
    assert!(lasted < lease, "{lasted:?} after the node was paused another worker could have had the shard");
    assert!(worker.try_wait().unwrap().is_none(), "gossipctl itself continues");
    worker.kill().unwrap();
    worker.wait().unwrap();
}

#[test]
fn signals_are_forwarded_and_the_shard_is_released() {
    let fixture = Fixture::with_shards("a:..");
    for (sent, code, name) in [
        (Signal::SIGTERM, 143, "TERM"),
        (Signal::SIGINT, 130, "INT"),
        (Signal::SIGHUP, 129, "HUP"),
        (Signal::SIGQUIT, 131, "QUIT"),
    ] {
        let _ = fs::remove_file(fixture.folder.path().join("pids"));
        // The script exits with 0, as many programs do on a signal.
        let script = format!("trap 'echo {name} >> got; exit 0' {name}; echo $$ > pids; while :; do sleep 0.1; done");
        let mut command = gossip_programs::outside_nohup(fixture.worker("", &script));
        let worker = command.stdin(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
        fixture.pids(1);
        signal(&worker, sent);
        let ended = worker.wait_with_output().unwrap();
        assert_eq!(ended.status.code(), Some(code), "{:?}", texts(&ended));
        assert!(fixture.file("got").ends_with(&format!("{name}\n")));
        let shard = fixture.shard("a");
        assert_eq!((&shard["status"], &shard["lease"]), (&json!("active"), &json!(null)), "not completed, and free");
    }
}

#[test]
fn a_command_that_cannot_be_started_blocks_and_parks_nothing() {
    let fixture = Fixture::with_shards("a:..");
    let ended = fixture.node.ctl("work r -- ./no-such-command x");
    assert_eq!(ended.code, 254, "{ended:?}");
    assert!(ended.err.contains("cannot start ./no-such-command: No such file"), "{ended:?}");
    let shard = fixture.shard("a");
    assert_eq!((&shard["status"], &shard["lease"]), (&json!("active"), &json!(null)));
    let ended = fixture.node.ctl("work nowhere -- true");
    assert_eq!(ended.code, 1, "{ended:?}");
    assert_eq!(fixture.node.ctl("todo").code, 254, "outside of a command there is no shard");
}

#[test]
fn checkpoints_out_of_order_skip_no_key() {
    // The first attempt either reveals the out-of-order key itself, or stops before it so that the second attempt does.
    for (first_try, expected) in [("yak ant", "yak ant yak ant bee "), ("yak", "yak yak ant bee ")] {
        let fixture = Fixture::with_shards("a:..");
        let script = format!(
            r#"if mkdir once; then keys="{first_try}"; code=75; else keys="yak ant bee"; code=0; fi
            for key in $keys; do
                [ -n "$(echo $key | gossipctl todo)" ] && printf '%s ' $key >> seen
                echo "checkpoint $key" >&3
            done; exit $code"#
        );
        let (_, err) = expect_exit(0, fixture.worker("", &script).output());
        assert_eq!(fixture.file("seen"), expected);
        assert!(err.contains("checkpoint ant was not saved"), "{err}");
    }
}

#[test]
fn a_worker_waits_for_the_start_and_warns_of_ignored_input() {
    let fixture = Fixture::empty();
    fixture.node.json("run create r");
    fixture.write("list", "ant\n");
    let file =
        |name| fs::File::options().read(true).append(true).create(true).open(fixture.folder.path().join(name)).unwrap();
    let worker = fixture.worker("", "echo {}").stdin(file("list")).stderr(file("log")).spawn().unwrap();
    until("it waits", || fixture.file("log").contains("waiting for r to start"));
    fixture.node.json("shard register r a:.. --start");
    assert_eq!(expect_exit(0, worker.wait_with_output()).0, "{}\n");
    assert!(fixture.file("log").contains("ignores its stdin"), "{}", fixture.file("log"));
}

#[test]
fn a_reason_names_the_signal_or_the_stall() {
    let fixture = Fixture::with_shards("a:..m b:m..");
    let script = "echo INFO >&2; [ $GOSSIP_SHARD = a ] && kill -9 $$; trap 'exit 0' TERM; sleep 600 & wait";
    let worker = fixture.worker("-j 2 --stall 3s", script).spawn().unwrap();
    expect_exit(5, fixture.command("wait r").output());
    assert_eq!(fixture.shard("a")["reason"], json!("killed by SIGKILL; last output: INFO"));
    assert_eq!(fixture.shard("b")["reason"], json!("stalled; last output: INFO"));
    fixture.node.json("run skip r");
    expect_exit(0, worker.wait_with_output());
}

#[test]
fn every_grant_shows_the_fence_that_a_command_would_get() {
    let fixture = Fixture::with_shards("a:..");
    let mut last = 0;
    for (take, own_fence) in [("claim r", 1), ("acquire r a", 2)] {
        let grant = fixture.node.json(&format!("{take} --worker w"));
        assert_eq!(grant["fence"], json!(own_fence));
        last = grant["storage_fence"].as_u64().unwrap();
        fixture.node.json(&format!("release r a --worker w --fence {last}"));
    }
    let (out, _) = expect_exit(0, fixture.worker("", "echo $GOSSIP_FENCE").output());
    assert_eq!(out, format!("{}\n", last + 1));
}
