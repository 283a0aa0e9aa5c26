//! `work --results` and `run results`.

use std::fs;
use std::path::PathBuf;

use nix::sys::signal::Signal;
use serde_json::json;

use super::persistent::{ECHO, server};
use crate::fixture::{Fixture, expect_exit, signal};

#[track_caller]
fn results(fixture: &Fixture, code: i32) -> (String, String) {
    expect_exit(code, fixture.command("run results r --results out").output())
}

fn lines(numbers: impl IntoIterator<Item = u32>) -> String {
    numbers.into_iter().map(|number| format!("{number}\n")).collect()
}

fn files(fixture: &Fixture) -> Vec<PathBuf> {
    let list = |folder: PathBuf| fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    list(fixture.folder.path().join("out")).flat_map(list).collect()
}

#[test]
fn results_are_printed_once_in_input_order_after_a_crash() {
    let fixture = Fixture::with_job("--ids 0..60");
    let script = r#"printf '%s\n' "$@"; [ $1 -lt 30 ] || { echo $$ > pids; sleep 600; }"#;
    let mut first = fixture.worker("--results out --lease 2s --batch 5", script).arg("{}").spawn().unwrap();
    fixture.pids(1);
    signal(&first, Signal::SIGKILL);
    first.wait().unwrap();
    assert!(results(&fixture, 5).1.contains("Unfinished"));

    let (out, _) = expect_exit(0, server(&fixture, "--results out -j 3", ECHO).output());
    assert_eq!((out, results(&fixture, 0).0, files(&fixture).len()), (String::new(), lines(0..60), 2));
}

#[test]
fn the_result_of_a_holder_that_has_lost_its_lease_does_not_count() {
    let fixture = Fixture::with_job("--ids 0..1");
    // The command ends its own lease, so its result is stored but cannot be checkpointed.
    let script = "if mkdir once; then
            gossipctl release r s0 --worker me --fence 1 > /dev/null; echo old
        else echo $$ > pids; sleep 600; fi";
    let first = fixture.worker("--results out --worker me --lease 10m", script).spawn().unwrap();
    fixture.pids(1);
    signal(&first, Signal::SIGTERM);
    expect_exit(143, first.wait_with_output());
    let old = files(&fixture).remove(0);
    assert!(fs::read(&old).unwrap().windows(4).any(|bytes| bytes == b"old\n"));
    assert_eq!(results(&fixture, 5).0, "");

    expect_exit(0, fixture.worker("--results out", "echo new").output());
    // Neither the names of the files nor their times decide.
    for name in ["0.results", "z.results"] {
        fs::copy(&old, old.with_file_name(name)).unwrap();
    }
    assert_eq!(results(&fixture, 0).0, "new\n");
}

#[test]
fn a_missing_result_is_an_error_unless_its_item_was_skipped() {
    let fixture = Fixture::with_job("--ids 0..6");
    let script = r#"for item; do [ $item != 3 ] || exit 9; [ $item = 5 ] || echo $item; done"#;
    expect_exit(5, fixture.worker("--results out --batch 4 --no-retry 9", script).arg("{}").output());
    let (out, err) = results(&fixture, 5);
    assert!(out == lines([0, 1, 2, 4]) && err.contains("no result for 1 of 6 items"), "{out}{err}");
    fixture.node.json("run skip r");
    assert!(results(&fixture, 0).1.contains("1 skipped item"));
    let (out, _) = expect_exit(0, fixture.command("--json run results r --results out").output());
    let first: serde_json::Value = serde_json::from_str(out.lines().next().unwrap()).unwrap();
    assert_eq!(first, json!({ "position": 0, "items": 2, "output": "0\n1\n" }));

    let file = &files(&fixture)[0];
    let mut bytes = fs::read(file).unwrap();
    fs::write(file, &bytes[..bytes.len() - 1]).unwrap();
    assert!(results(&fixture, 5).1.contains("Done, but not stored"));
    let at = bytes.windows(4).position(|bytes| bytes == b"0\n1\n").unwrap();
    bytes[at] = b'7';
    fs::write(file, bytes).unwrap();
    let (out, err) = results(&fixture, 255);
    assert!(out.is_empty() && err.contains("is damaged"), "{out}{err}");
}

#[test]
fn an_item_whose_result_cannot_be_stored_is_not_done() {
    let fixture = Fixture::with_job("--ids 0..1");
    fixture.write("file", "");
    assert!(expect_exit(254, fixture.command("work r --results file -- echo").output()).1.contains("cannot store"));
    expect_exit(255, fixture.worker("--results out", "rm -r out").output());
    let (_, err) = expect_exit(5, server(&fixture, "--results out --tries 1", r#"answer '"ok":true'"#).output());
    assert!(err.contains("has no `output`"), "{err}");
    assert_eq!(fixture.node.json("run progress r")["items"]["done"], json!(0));
}

#[test]
fn the_results_of_another_job_are_not_used() {
    let fixture = Fixture::with_job("--ids 0..2");
    fixture.node.json("run create other --ids 0..2");
    expect_exit(0, fixture.command("work other --results out -- echo").output());
    expect_exit(0, fixture.command("work r -- echo").output());
    let (out, err) = results(&fixture, 5);
    assert!(out.is_empty() && err.contains("Done, but not stored"), "{out}{err}");
}

#[test]
fn the_results_of_an_earlier_run_with_the_same_name_are_not_used() {
    let fixture = Fixture::with_job("--ids 0..2");
    for lines in [&["run delete r", "run create r --ids 0..2"][..], &["run reset r"]] {
        fixture.node.json("run reset r");
        expect_exit(0, fixture.command("work r --results out -- echo").output());
        lines.iter().for_each(|line| drop(fixture.node.json(line)));
        expect_exit(0, fixture.command("work r -- true").output());
        assert_eq!(results(&fixture, 5).0, "");
    }
}
