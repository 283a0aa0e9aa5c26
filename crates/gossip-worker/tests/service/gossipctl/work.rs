//! `gossipctl work`: shell scripts as workers, and that nothing of them outlives their lease.

use std::fs;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::json;
use tempfile::TempDir;

use super::Node;
use crate::kit::{Cluster, RUN};

/// Longer than anything here takes on a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);

/// A node with a run `r` of these shards, and a folder for what the workers leave.
struct Bench {
    node: Node,
    folder: TempDir,
}

impl Bench {
    fn new(shards: &str) -> Bench {
        let bench = Bench { node: Node::start(), folder: tempfile::tempdir().unwrap() };
        bench.node.json("run create r");
        bench.node.json(&format!("shard register r {shards} --start"));
        bench
    }

    /// `gossipctl work r FLAGS -- sh -c SCRIPT`, in the folder.
    fn worker(&self, flags: &str, script: &str) -> Command {
        let program = Path::new(env!("CARGO_BIN_EXE_gossipctl"));
        let path = format!("{}:{}", program.parent().unwrap().display(), std::env::var("PATH").unwrap());
        let mut command = Command::new(program);
        command.args(["work", "r"]).args(flags.split_whitespace()).args(["--", "sh", "-c", script]);
        command.env("GOSSIP_ENDPOINTS", &self.node.address).env("PATH", path).env_remove("GOSSIP_WORKER");
        command.current_dir(self.folder.path()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    fn file(&self, name: &str) -> String {
        fs::read_to_string(self.folder.path().join(name)).unwrap_or_default()
    }

    /// The processes whose numbers a script has written to `pids`, once it has written so many.
    fn pids(&self, count: usize) -> Vec<Pid> {
        let read =
            || -> Vec<_> { self.file("pids").lines().filter_map(|pid| pid.parse().ok()).map(Pid::from_raw).collect() };
        until("the script runs", || read().len() == count);
        read()
    }

    fn shard(&self, name: &str) -> serde_json::Value {
        self.node.json(&format!("shard get r {name}"))
    }
}

pub(super) fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !holds() {
        assert!(begun.elapsed() < PATIENCE, "{what}: not within {PATIENCE:?}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

fn runs(pid: Pid) -> bool {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    // A process that has ended stays in the table until its parent has looked.
    !status.is_empty() && !status.contains("State:\tZ")
}

pub(super) fn signal(child: &Child, signal: Signal) {
    kill(Pid::from_raw(child.id().cast_signed()), signal).unwrap();
}

fn texts(output: &Output) -> (String, String) {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (text(&output.stdout), text(&output.stderr))
}

/// Three processes that do not end when they are asked to: the shell, its child, and one that left its group.
const STUBBORN: &str = "trap '' TERM INT HUP QUIT; echo $$ >> pids; sleep 600 & echo $! >> pids
    setsid sh -c 'echo $$ >> pids; exec sleep 600' & wait; wait; wait; sleep 600";

#[test]
fn three_lines_of_shell_are_a_worker() {
    let bench = Bench::new("a:..m b:m..");
    fs::create_dir(bench.folder.path().join("corpus")).unwrap();
    let names = ["Zoo", "ant", "a b", "m", "mouse", "zebra", "10", "9"];
    names.iter().for_each(|name| fs::write(bench.folder.path().join("corpus").join(name), "x AKIA y\n").unwrap());
    let script = r#"ls corpus | gossipctl todo | while IFS= read -r file; do
        grep -H AKIA "corpus/$file"; echo "checkpoint $file" >&3
    done"#;
    let ended = bench.worker("", script).output().unwrap();
    let (out, err) = texts(&ended);
    assert_eq!(ended.status.code(), Some(0), "{err}");
    let found: Vec<_> = out.lines().map(|line| line.split([':', '/']).nth(1).unwrap()).collect();
    assert_eq!(found, ["10", "9", "Zoo", "a b", "ant", "m", "mouse", "zebra"]);
    assert_eq!(bench.node.json("run get r")["status"], json!("done"));
    assert_eq!(bench.shard("a")["cursor"]["key"], json!("ant"));
    assert_eq!(err, "gossipctl: a completed\ngossipctl: b completed\n");
}

#[test]
fn the_exit_code_decides_and_the_environment_tells_what_to_do() {
    let bench = Bench::new("a:..m b:m..0xff00");
    let script = r#"env | grep ^GOSSIP_ | sort > "$GOSSIP_SHARD.$GOSSIP_FENCE"
        case $GOSSIP_SHARD.$GOSSIP_FENCE in
            a.1) printf 'checkpoint-hex 6b' >&3; exit 75 ;;
            b.*) [ -e mended ] || { printf 'one\n\033[1;31mno %2000s disk\033[0m\n' . >&2; exit 3; } ;;
        esac"#;
    let worker = bench.worker("--worker me", script).spawn().unwrap();
    until("b is parked", || bench.shard("b")["status"] == json!("parked"));
    let reason = bench.shard("b")["reason"].as_str().unwrap().to_string();
    assert!(reason.starts_with("no  ") && reason.len() <= 1_024 && !reason.contains('\x1b'), "{reason:?}");
    fs::write(bench.folder.path().join("mended"), "").unwrap();
    bench.node.json("unpark r b");
    let ended = worker.wait_with_output().unwrap();
    assert_eq!(ended.status.code(), Some(0), "{:?}", texts(&ended));

    let first = bench.file("a.1");
    for line in
        ["RUN=r", "SHARD=a", "WORKER=me", "FENCE=1", "START=", "END=6d", "END_TEXT=m", "CURSOR=", "TENANT=default"]
    {
        assert!(first.contains(&format!("GOSSIP_{line}\n")), "{line}: {first}");
    }
    let second = bench.file("a.2");
    let goes_on = second.contains("GOSSIP_CURSOR=6b\n") && second.contains("GOSSIP_CURSOR_TEXT=k\n");
    assert!(goes_on, "where the last one stopped: {second}");
    let third = bench.file("b.1");
    assert!(third.contains("GOSSIP_END=ff00\n") && !third.contains("GOSSIP_END_TEXT"), "no text: {third}");
}

#[test]
fn nothing_of_a_command_outlives_gossipctl() {
    let bench = Bench::new("a:..");
    let mut worker = bench.worker("", STUBBORN).spawn().unwrap();
    let pids = bench.pids(3);
    worker.kill().unwrap();
    worker.wait().unwrap();
    until("all have ended", || !pids.iter().any(|pid| runs(*pid)));
}

#[test]
fn a_lost_lease_ends_a_command_that_will_not_end() {
    let bench = Bench::new("a:..");
    let lease = Duration::from_secs(5);
    let mut worker = bench.worker("--lease 5s", STUBBORN).spawn().unwrap();
    let pids = bench.pids(3);
    signal(&bench.node.process, Signal::SIGSTOP);
    let paused = Instant::now();
    until("all have ended", || !pids.iter().any(|pid| runs(*pid)));
    let lasted = paused.elapsed();
    signal(&bench.node.process, Signal::SIGCONT);
    assert!(lasted < lease, "{lasted:?} after the node stood still another worker could have had the shard");
    assert!(worker.try_wait().unwrap().is_none(), "gossipctl itself goes on");
    worker.kill().unwrap();
    worker.wait().unwrap();
}

#[test]
fn signals_are_passed_on_and_the_shard_is_given_back() {
    let bench = Bench::new("a:..");
    for (sent, code, name) in [
        (Signal::SIGTERM, 143, "TERM"),
        (Signal::SIGINT, 130, "INT"),
        (Signal::SIGHUP, 129, "HUP"),
        (Signal::SIGQUIT, 131, "QUIT"),
    ] {
        let _ = fs::remove_file(bench.folder.path().join("pids"));
        // It says that all is well, as many programs do when they are told to stop.
        let script = format!("trap 'echo {name} >> got; exit 0' {name}; echo $$ > pids; while :; do sleep 0.1; done");
        let worker = bench.worker("", &script).spawn().unwrap();
        bench.pids(1);
        signal(&worker, sent);
        let ended = worker.wait_with_output().unwrap();
        assert_eq!(ended.status.code(), Some(code), "{:?}", texts(&ended));
        assert!(bench.file("got").ends_with(&format!("{name}\n")));
        let shard = bench.shard("a");
        assert_eq!((&shard["status"], &shard["lease"]), (&json!("active"), &json!(null)), "not completed, and free");
    }
}

#[test]
fn a_command_that_cannot_be_started_blocks_and_parks_nothing() {
    let bench = Bench::new("a:..");
    let ended = bench.node.ctl("work r -- ./no-such-command x");
    assert_eq!(ended.code, 254, "{ended:?}");
    assert!(ended.err.contains("cannot start ./no-such-command: No such file"), "{ended:?}");
    let shard = bench.shard("a");
    assert_eq!((&shard["status"], &shard["lease"]), (&json!("active"), &json!(null)));
    let ended = bench.node.ctl("work nowhere -- true");
    assert_eq!(ended.code, 1, "{ended:?}");
    assert_eq!(bench.node.ctl("todo").code, 254, "outside of a command there is no shard");
}

/// The kernel is the judge: a script's lock on a file lasts until its last process is dead.
#[tokio::test]
async fn two_scripts_never_hold_one_shard_while_leaders_are_paused_and_workers_killed() {
    const HOLD: &str = "trap '' TERM; exec 9> lock; flock -n 9 || echo $GOSSIP_FENCE >> overlaps
        echo $GOSSIP_FENCE $GOSSIP_WORKER >> holders; sleep 600";
    let cluster = Cluster::start(3, &[]).await;
    cluster.prepare(1).await;
    let file = |name| fs::read_to_string(cluster.folder.path().join(name)).unwrap_or_default();
    let start = |number: usize| {
        let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_gossipctl"));
        command.args(["work", RUN, "--lease", "2s", "--worker", &number.to_string(), "--", "sh", "-c", HOLD]);
        command.env("GOSSIP_ENDPOINTS", cluster.client.endpoints().join(",")).current_dir(cluster.folder.path());
        command.stderr(Stdio::null()).kill_on_drop(true).spawn().unwrap()
    };
    let mut workers = vec![start(0), start(1)];
    until("a holder", || !file("holders").is_empty());
    for fault in [Signal::SIGKILL, Signal::SIGSTOP, Signal::SIGKILL, Signal::SIGSTOP] {
        workers.push(start(workers.len()));
        let (leader, holders) = (&cluster.nodes[cluster.leader().await], file("holders"));
        let holder: usize = holders.split_whitespace().last().unwrap().parse().unwrap();
        leader.signal(Signal::SIGSTOP);
        kill(Pid::from_raw(workers[holder].id().unwrap().cast_signed()), fault).unwrap();
        until("the next holder", || file("holders") != holders);
        leader.signal(Signal::SIGCONT);
    }
    assert_eq!(file("overlaps"), "", "{}", file("holders"));
}
