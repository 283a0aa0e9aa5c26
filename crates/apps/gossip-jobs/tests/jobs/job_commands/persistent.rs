//! `work --persistent`, with shell scripts as the long-lived commands.

use std::process::Command;

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::fixture::{Fixture, STUBBORN, expect_exit, runs, signal, sorted_numbers, until};

/// A worker that runs `body` for each request. It can use `$line`, `$item` for the first item, and `answer MEMBERS`.
pub(super) fn server(fixture: &Fixture, flags: &str, body: &str) -> Command {
    let script = format!(
        r#"answer() {{ printf '{{"id":%s,%s}}\n' "$id" "$1" >&3; }}
        echo $GOSSIP_SLOT >> starts
        while read -r line; do
            id=${{line#*:}}; id=${{id%%,*}}; item=${{line#*[[]\"}}; item=${{item%%\"*}}
            {body}
        done; echo closed >> ends"#
    );
    fixture.write("server.sh", script);
    fixture.command(&format!("work r --persistent {flags} -- sh server.sh"))
}

pub(super) const ECHO: &str = r#"answer '"ok":true,"output":"'$item'\n"'"#;

#[test]
fn one_command_answers_all_requests_and_its_prints_are_no_results() {
    let fixture = Fixture::empty();
    fixture.write("list", b"a \"b\"\0c\0m\xfcller\0d\0");
    expect_exit(0, fixture.command("run create r --lines list").output());
    let body = r#"printf '%s\n' "$line" >> requests; echo '{"id":1,"ok":false}'; answer '"ok":true,"output":"x"'"#;
    let (out, err) = expect_exit(0, server(&fixture, "--batch 2", body).output());
    assert_eq!((&out[..], err.matches(r#""ok":false"#).count()), ("xx", 2));
    assert_eq!((&fixture.file("starts")[..], &fixture.file("ends")[..]), ("1\n", "closed\n"));
    let requests: Vec<Value> =
        fixture.file("requests").lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!((&requests[0]["items"], &requests[0]["hex"]), (&json!(["a \"b\"", "c"]), &json!(null)));
    assert_eq!((&requests[1]["items"], &requests[1]["hex"]), (&json!([null, "d"]), &json!(["6dfc6c6c6572", "64"])));
    assert!(requests[0]["fence"].is_u64());
    expect_exit(254, fixture.command("work r --persistent -- cat {}").output());
}

#[test]
fn only_a_valid_answer_makes_an_item_done() {
    let fixture = Fixture::with_job("--ids 0..8");
    let body = format!(
        r#"case $item in
            1) answer '"ok":false,"error":"no good"';;
            2) exit 0;;
            3) echo done >&3;;
            4) id=0; answer '"ok":true';;
            5) answer '"ok":true,"outptu":"5"';;
            6) answer '"ok":false,"retry":false';;
            *) {ECHO};;
        esac"#
    );
    let (out, _) = expect_exit(5, server(&fixture, "--tries 2", &body).output());
    assert_eq!(sorted_numbers(&out), [0, 7]);
    let failed = fixture.node.json("run failed r")["failed"].as_array().unwrap().clone();
    let expected = ["no good", "without an answer", "expected value", "its id is 0", "unknown field", "an error"];
    assert_eq!(failed.len(), expected.len());
    for (entry, text) in failed.iter().zip(expected) {
        assert!(entry.to_string().contains(text), "{text}: {entry}");
    }
    assert_eq!((&failed[0]["tries"], &failed[5]["tries"]), (&json!(2), &json!(1)));
}

#[test]
fn a_command_may_exit_between_requests() {
    let fixture = Fixture::with_job("--ids 0..4");
    let (out, err) = expect_exit(0, server(&fixture, "--tries 1", &format!("{ECHO}; exit")).output());
    assert_eq!(sorted_numbers(&out), [0, 1, 2, 3]);
    assert!(!err.contains("try 1"), "{err}");
}

#[test]
fn an_answer_after_a_stop_signal_does_not_count() {
    let fixture = Fixture::with_job("--ids 0..1");
    let body = format!("trap : TERM; sh -c 'echo $$ > pids; exec sleep 600'; {ECHO}; exit");
    let worker = server(&fixture, "", &body).spawn().unwrap();
    fixture.pids(1);
    signal(&worker, Signal::SIGTERM);
    assert_eq!(expect_exit(143, worker.wait_with_output()).0, "");
    assert_eq!(fixture.node.json("run progress r")["items"]["done"], json!(0));
}

#[test]
fn a_busy_command_outlives_neither_its_lease_nor_its_worker() {
    for sent in [Signal::SIGSTOP, Signal::SIGKILL] {
        let fixture = Fixture::with_job("--ids 0..1");
        let mut worker = server(&fixture, "--lease 3s", STUBBORN).spawn().unwrap();
        let pids = fixture.pids(3);
        signal(&worker, sent);
        let next =
            fixture.worker("--tries 1", "for pid in $(cat pids); do [ ! -e /proc/$pid ] || exit 1; done").output();
        worker.kill().unwrap();
        worker.wait().unwrap();
        expect_exit(0, next);
        until("all have exited", || !pids.iter().any(|pid| runs(*pid)));
    }
}

#[test]
fn a_command_that_fails_after_its_last_answer_fails_the_worker() {
    let fixture = Fixture::with_job("--ids 0..1");
    let (_, err) = expect_exit(5, server(&fixture, "", r#"trap 'exit 3' EXIT; answer '"ok":true'"#).output());
    assert!(err.contains("failed after its last answer: exit code 3"), "{err}");
}
