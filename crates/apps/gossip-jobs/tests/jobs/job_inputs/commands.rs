//! Mistakes in a command line, `--dry-run`, `wait --deadline`, and the item counts of `run list`.

use serde_json::json;

use crate::fixture::{Fixture, expect_exit};

#[test]
fn a_mistaken_command_is_refused_before_any_item_runs() {
    let fixture = Fixture::empty();
    fixture.write("input", "file,Size (px)\na.jpg,1\n");
    for line in ["run create table --csv input", "run create list --lines input", "run create pool --pool"] {
        expect_exit(0, fixture.command(line).output());
    }
    let before = fixture.node.json("run list")["runs"].take();
    let cases: [(&str, &[&str], &str); 9] = [
        ("table", &["touch", "{flie.}"], "no column {flie}; the columns are {file} {size_px}"),
        ("table", &["touch", "{3}"], "no column {3}"),
        ("table", &["touch", "{Size (px)}"], "{size_px}"),
        ("table", &["grep", "[0-9]{2}", "{file}"], "write {{2}}"),
        ("list", &["sh", "-c", "cp $1 $2", "sh", "{1}", "{2}"], "--csv"),
        ("list", &["sh", "-c", "echo {1} > out/{2}.out"], "--csv"),
        ("list", &["gzip -c {} > {}.gz"], "sh -c"),
        ("list", &["gzip -k"], "sh -c"),
        ("pool", &["echo", "{%}"], "is a pool"),
    ];
    for (run, command, part) in cases {
        let (_, err) = expect_exit(254, fixture.command(&format!("work {run} --")).args(command).output());
        assert!(err.contains(part), "{command:?}: {err}");
    }
    assert_eq!(fixture.node.json("run list")["runs"], before);
}

#[test]
fn other_braces_stay_text_without_columns() {
    let fixture = Fixture::with_job("--ids 7..=7");
    let (out, err) = expect_exit(0, fixture.command("work r -- echo {} {name} {2} [a]{3} ${x} {{.Id}} {{}}").output());
    assert_eq!(out, "7 {name} {2} [a]{3} ${x} {{.Id}} {}\n");
    let warned: Vec<_> = err.lines().filter_map(|line| Some(line.split_once(" is not a placeholder")?.0)).collect();
    assert_eq!(warned, ["gossipctl: {name}", "gossipctl: {2}"]);
}

#[test]
fn a_program_gets_a_numbered_placeholder_as_text_before_its_item() {
    let fixture = Fixture::with_job("--ids 7..=7");
    let (out, err) = expect_exit(0, fixture.command("work r -- echo {1}").output());
    assert_eq!(out, "{1} 7\n");
    assert!(err.contains("{1} is not a placeholder here"), "{err}");
}

#[test]
fn a_dry_run_prints_what_is_left_and_changes_nothing() {
    let fixture = Fixture::with_job("--dates 2024-02-27..=2024-03-01");
    let before = fixture.node.json("shard list r")["shards"].take();
    let (out, _) = expect_exit(0, fixture.command("work r --dry-run -j 2 --batch 3 -- touch {from} {to} {%}").output());
    assert_eq!(out, "touch 2024-02-27 2024-03-01 1\ntouch 2024-03-01 2024-03-02 2\n");
    assert_eq!(fixture.node.json("shard list r")["shards"], before);
    assert_eq!(std::fs::read_dir(fixture.folder.path()).unwrap().count(), 0);

    let fence = fixture.node.json("claim r --worker w")["fence"].take();
    fixture.node.json(&format!(r#"checkpoint r s0 --worker w --fence {fence} --key 3 --token {{"crashes":0}}"#));
    fixture.node.json(&format!("release r s0 --worker w --fence {fence}"));
    assert_eq!(expect_exit(0, fixture.command("work r --dry-run -- echo").output()).0, "echo 2024-03-01\n");
    expect_exit(0, fixture.command("work r -- true").output());
    let (out, err) = expect_exit(0, fixture.command("work r --dry-run -- echo").output());
    assert!(out.is_empty() && err.contains("nothing left to run"), "{out}{err}");
}

#[test]
fn a_shell_can_run_the_lines_of_a_dry_run() {
    let fixture = Fixture::empty();
    fixture.write("list", "it's $(x).jpg\0a\nb.c\0");
    expect_exit(0, fixture.command("run create r --lines list").output());
    let script = r#"printf '[%s]' {} {.} "$1""#;
    let (lines, _) = expect_exit(0, fixture.worker("--dry-run", script).arg("{/}").output());
    let expected = "[it's $(x).jpg][it's $(x)][it's $(x).jpg][a\nb.c][a\nb][a\nb.c]";
    assert_eq!(expect_exit(0, fixture.shell(&lines).output()).0, expected);
}

#[test]
fn wait_has_a_deadline_and_timeout_points_to_it() {
    let fixture = Fixture::with_job("--ids 0..2");
    assert!(expect_exit(9, fixture.command("wait r --deadline 200ms").output()).1.contains("within 200ms"));
    assert!(expect_exit(0, fixture.command("work r --timeout=1m -- true").output()).1.contains("use --stall"));
    assert!(expect_exit(0, fixture.command("--timeout 1m wait r").output()).1.contains("use --deadline"));
    assert_eq!(expect_exit(0, fixture.command("wait r").env("GOSSIP_TIMEOUT", "1m").output()).1, "");
    expect_exit(0, fixture.command("wait r --deadline 1m").output());
    assert!(expect_exit(1, fixture.command("wait @locks").output()).1.contains("never ends"));
}

#[test]
fn run_list_and_run_get_count_the_items_of_a_job() {
    let fixture = Fixture::with_job("--ids 1..=15");
    fixture.node.json("run create plain");
    expect_exit(0, fixture.command("work r --batch 15 -- true {}").output());
    let list = fixture.node.ctl("run list").out;
    let rows: Vec<_> = list.lines().skip(1).map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
    assert_eq!(rows, ["plain open 0 0 0 0 0 -", "r done 0 0 15 0 0 15"]);
    assert!(fixture.node.ctl("run get r").out.contains("done     15\n"));
    let run = fixture.node.json("run get r");
    assert_eq!((&run["items"]["done"], &run["counts"]["done"]), (&json!(15), &json!(1)));
}
