//! `work --results` and `run results`.

use std::fs;
use std::path::PathBuf;

use nix::sys::signal::Signal;
use serde_json::json;

use super::persistent::{ECHO, server};
use crate::fixture::{Fixture, expect_exit, signal, sorted_numbers};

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
    let mut first = fixture.worker("--results out --label l --lease 2s --batch 5", script).arg("{}").spawn().unwrap();
    fixture.pids(1);
    signal(&first, Signal::SIGKILL);
    first.wait().unwrap();
    assert!(results(&fixture, 5).1.contains("Unfinished"));

    let (out, _) = expect_exit(0, server(&fixture, "--results out --label l -j 3", ECHO).output());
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
    assert!(out == lines([2, 4]) && err.contains("is damaged"), "{out}{err}");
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

#[test]
fn workers_with_their_own_folders_succeed_but_a_deleted_folder_fails() {
    let fixture = Fixture::empty();
    fixture.write("list", lines(0..8));
    expect_exit(0, fixture.command("run create r --lines list").output());
    expect_exit(5, fixture.worker("--label l --results first --no-retry 9", "[ $1 -lt 3 ] || exit 9").output());
    fixture.node.json("run retry r");
    let (_, err) = expect_exit(0, fixture.worker("--label l --results out", "echo $1").output());
    assert!(err.contains("out has 5 of the results"), "{err}");
    expect_exit(5, fixture.worker("--label l --results out --shared-results", "echo $1").output());
    results(&fixture, 5);

    expect_exit(0, fixture.command("run reset r").output());
    expect_exit(0, fixture.worker("--results out", "echo $1").output());
    std::fs::remove_dir_all(fixture.folder.path().join("out")).unwrap();
    let (_, err) = expect_exit(5, fixture.worker("--results out", "echo $1").output());
    assert!(err.contains("no result for 8 of 8 items"), "{err}");
}

#[test]
fn a_worker_reports_missing_results_and_only_those_items_run_again() {
    let fixture = Fixture::empty();
    fixture.write("list", lines(0..8));
    expect_exit(0, fixture.command("run create r --lines list").output());
    expect_exit(5, fixture.worker("--label l --no-retry 9", "case $1 in 0|3|4|7) ;; *) exit 9;; esac").output());
    fixture.node.json("run retry r");
    let (_, err) = expect_exit(5, fixture.worker("--label l --results out", "echo $1").output());
    assert!(err.contains("no result for 4 of 8 items") && err.contains("--keep-results out"), "{err}");

    expect_exit(254, fixture.command("run reset r --keep-results mistyped").output());
    // The second reset finds a paused job.
    for limit in ["0", "none"] {
        let (out, _) = expect_exit(0, fixture.command("run reset r --keep-results out").output());
        assert_eq!(out, "r: 4 items to run again\n");
        fixture.node.json(&format!("run limit r {limit}"));
    }
    expect_exit(5, fixture.worker("--results out", "echo another").output());
    expect_exit(0, fixture.worker("--label l --results out", "echo $1 | tee -a again").output());
    assert_eq!(sorted_numbers(&fixture.file("again")), [0, 3, 4, 7]);
    assert_eq!(results(&fixture, 0).0, lines(0..8));
}

#[test]
fn without_the_run_the_folder_has_the_results_of_the_last_job() {
    let fixture = Fixture::with_job("--ids 0..3");
    let work =
        |code, script| expect_exit(code, fixture.worker("--label l --results out --no-retry 9", script).output());
    work(5, "[ $1 != 1 ] || exit 9; echo $1");
    fixture.node.json("run skip r");
    work(0, "true");
    fixture.node.json("run delete r");
    assert_eq!(results(&fixture, 0).0, lines([0, 2]));
    expect_exit(1, fixture.command("--tenant other run results r --results out").output());
    fixture.node.json("run create r.reset");
    assert!(results(&fixture, 1).1.contains("reset of r is not finished"));

    fixture.node.json("run create r --ids 0..3");
    work(5, "[ $1 != 2 ] || exit 9; echo 1$1");
    let mut read = fixture.command("--timeout 200ms run results r --results out");
    drop(fixture.node);
    let (out, err) = expect_exit(3, read.output());
    assert!(out.is_empty() && err.contains("--offline"), "{out}{err}");
    let (out, err) = expect_exit(5, read.arg("--offline").output());
    assert!(out == lines([10, 11]) && err.contains("no result for 1 of 3 items"), "{out}{err}");
}

#[test]
fn an_answer_can_have_binary_output() {
    let fixture = Fixture::with_job("--ids 0..3");
    let body = r#"case $item in
        0) answer '"ok":true,"base64":"AP8K"';;
        1) answer '"ok":true,"base64":"?"';;
        2) answer '"ok":true,"base64":"","output":""';;
    esac"#;
    expect_exit(5, server(&fixture, "--results out --tries 1", body).output());
    let printed = fixture.command("run results r --results out --raw").output().unwrap();
    assert_eq!(printed.stdout, b"3\n0 1 3\n\0\xff\n");
}

#[test]
fn a_long_output_is_printed_whole_or_not_at_all() {
    let fixture = Fixture::with_job("--ids 0..1");
    expect_exit(0, fixture.worker("--results out", "seq 400000").output());
    assert!(results(&fixture, 0).0 == lines(1..=400_000));
    let file = &files(&fixture)[0];
    let mut bytes = fs::read(file).unwrap();
    bytes[2_500_000] ^= 1;
    fs::write(file, bytes).unwrap();
    assert!(results(&fixture, 255).0.is_empty());
    expect_exit(5, fixture.worker("--results out", "seq 400000").output());
}
