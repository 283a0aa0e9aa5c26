//! The writer is a shell script. `sync FILE` calls fsync, and `sync -d FILE` fdatasync.

use std::collections::BTreeMap;
use std::process::Command;

use super::*;

fn run(disk: &Disk, mutant: Option<&str>, script: &str) {
    let mut shell = Command::new("sh");
    let status = shell.args(["-ec", script]).current_dir(disk.root()).envs(disk.environment(mutant)).status().unwrap();
    assert!(status.success(), "{script}");
}

fn files(root: &Path, prefix: &str) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(root).unwrap().map(Result::unwrap) {
        let name = format!("{prefix}{}", entry.file_name().display());
        if entry.path().is_dir() {
            found.extend(files(&entry.path(), &format!("{name}/")));
        } else {
            found.insert(name, fs::read_to_string(entry.path()).unwrap());
        }
    }
    found
}

/// The files after a power loss that follows each script, as `name=content`.
fn survivors(mutant: Option<&str>, scripts: &[&str]) -> String {
    let folder = tempfile::tempdir().unwrap();
    let disk = Disk::create(&folder.path().join("disk")).unwrap();
    for script in scripts {
        run(&disk, mutant, script);
        disk.lose_power().unwrap();
    }
    files(disk.root(), "").iter().map(|(name, content)| format!("{name}={content}")).collect::<Vec<_>>().join(" ")
}

#[test]
fn only_synced_data_and_synced_entries_survive() {
    for (script, expected) in [
        ("printf 1 >a; sync a .", "a=1"),
        ("printf 1 >a; sync a", ""),
        ("printf 1 >a; sync .", "a="),
        ("printf 1 >a; sync .; sync -d a; printf 2 >>a", "a=1"),
        ("printf 123 >a; sync a .; printf 4 >a; sync a", "a=4"),
        ("printf 1 >a; sync a .; rm a", "a=1"),
        ("printf 1 >a; sync a .; rm a; sync .", ""),
        ("printf 1 >a; sync a .; printf 2 >b; sync b; mv b a", "a=1"),
        ("printf 1 >a; sync a .; printf 2 >b; mv b a; sync .", "a="),
        ("mkdir d; printf 1 >'d/a b'; sync 'd/a b' d .", "d/a b=1"),
        ("mkdir d; printf 1 >d/a; sync d/a d", ""),
    ] {
        assert_eq!(survivors(None, &[script]), expected, "{script}");
    }
}

#[test]
fn what_survived_one_power_loss_survives_the_next() {
    let scripts = ["mkdir d; printf 1 >d/a; sync d/a d .", "printf 2 >>d/a; sync d/a; printf 3 >>d/a", "true"];
    assert_eq!(survivors(None, &scripts), "d/a=12");
}

#[test]
fn a_planted_bug_omits_only_its_own_syncs() {
    let script = "mkdir journal; printf 1 >journal/a; printf 2 >b; sync journal/a journal b .";
    assert_eq!(survivors(Some("journal-no-sync"), &[script]), "b=2 journal/a=");
    assert_eq!(survivors(Some("journal-no-folder-sync"), &[script]), "b=2");
}

#[test]
fn only_delayed_syncs_are_counted() {
    let folder = tempfile::tempdir().unwrap();
    let disk = Disk::create(&folder.path().join("disk")).unwrap();
    run(&disk, None, "printf 1 >a; sync a");
    assert_eq!(disk.delay_syncs(50).unwrap(), 0);
    let begun = std::time::Instant::now();
    run(&disk, None, "sync a .; sync ..");
    assert!(begun.elapsed().as_millis() >= 100);
    assert_eq!(disk.delay_syncs(0).unwrap(), 2, "the parent folder is not on the disk");
    run(&disk, None, "sync a");
    assert_eq!(disk.delay_syncs(0).unwrap(), 0);
}

#[test]
fn nothing_is_discarded_if_the_recorder_did_not_run() {
    let folder = tempfile::tempdir().unwrap();
    let disk = Disk::create(&folder.path().join("disk")).unwrap();
    fs::write(disk.root().join("a"), "1").unwrap();
    assert!(disk.lose_power().unwrap_err().to_string().contains("was not loaded"));
    assert!(disk.root().join("a").exists());
}
