//! `export` on damaged folders, the choice among exports, and targets that would overwrite a node's data.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};
use std::process::Output;

use gossip_worker::backup::Backup;

use crate::certs::Certs;
use crate::damage::copy;
use crate::kit::{Cluster, Node, free_addresses, gossipctl, program, run_to_end, until};

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

fn export(data: &Path, file: &Path) -> Output {
    run_to_end(&["export", "--data", text(data), text(file)])
}

fn printed(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

/// The contents of all files in a folder.
pub(crate) fn files(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let read =
        |path: PathBuf| if path.is_dir() { files(&path) } else { [(path.clone(), fs::read(path).unwrap())].into() };
    paths.flat_map(read).collect()
}

async fn create_runs(cluster: &Cluster, numbers: std::ops::Range<u32>) {
    for number in numbers {
        cluster.client.create_run(cluster.client.op_id(), &format!("r{number}"), Vec::new()).await.unwrap();
    }
}

/// A stopped node with a journal and three runs, and its data folder.
async fn stopped_node() -> (Cluster, PathBuf) {
    let mut cluster = Cluster::start(1, &[]).await;
    cluster.journaled().await;
    create_runs(&cluster, 0..3).await;
    cluster.nodes[0].kill();
    let data = cluster.folder.path().join("n1");
    (cluster, data)
}

#[tokio::test]
async fn no_command_overwrites_a_nodes_data() {
    let (cluster, data) = stopped_node().await;
    let root = cluster.folder.path();
    let backup = root.join("n1-backup");
    assert!(export(&data, &backup).status.success());
    copy(&data, &root.join("other"));
    symlink(data.join("db/db"), root.join("link")).unwrap();
    fs::hard_link(data.join("identity"), root.join("hard")).unwrap();
    // The journal is on another disk.
    fs::rename(data.join("journal"), root.join("disk")).unwrap();
    symlink(root.join("disk"), data.join("journal")).unwrap();
    symlink(data.join("db"), root.join("folder")).unwrap();
    let before = files(root);

    for target in
        ["n1/db/db", "n1/new", "other/../n1/witness", "link", "hard", "disk/9", "folder/../new", "other/db/db"]
    {
        let refused = export(&data, &root.join(target));
        assert!(refused.status.code() == Some(2) && printed(&refused).contains("data folder"), "{target}: {refused:?}");
    }
    let appended = fs::File::options().append(true).open(data.join("db/db")).unwrap();
    let refused = program().args(["export", "--data", text(&data), "-"]).stdout(appended).output().unwrap();
    assert_eq!(refused.status.code(), Some(2), "{refused:?}");
    let blobs = data.join("db/blobs");
    let refused =
        run_to_end(&["restore", text(&backup), "--data", text(&blobs), "--id", "n1", "--peers", "n1=127.0.0.1:1"]);
    assert!(refused.status.code() == Some(2) && printed(&refused).contains("belongs to the node"), "{refused:?}");
    for args in [
        &["backup", text(&root.join("link"))][..],
        &["backup", text(&data.join("journal/9"))],
        &["certs", "init", "--dir", text(&blobs)],
    ] {
        let refused = gossipctl(cluster.client.endpoints(), args);
        assert!(refused.status.code() == Some(254) && printed(&refused).contains("belongs to the node"), "{refused:?}");
    }
    assert!(files(root) == before, "a file was changed");
}

#[tokio::test]
async fn a_backup_on_stdout_goes_to_no_terminal_and_to_no_file_that_others_can_read() {
    let (mut cluster, data) = stopped_node().await;
    let file = cluster.folder.path().join("backup");
    let check = |command: &mut std::process::Command| {
        let terminal = fs::File::options().read(true).write(true).open("/dev/ptmx").unwrap();
        let refused = command.stdout(terminal).output().unwrap();
        assert!(!refused.status.success() && printed(&refused).contains("stdout is a terminal"), "{refused:?}");

        let redirected = fs::File::create(&file).unwrap();
        redirected.set_permissions(fs::Permissions::from_mode(0o644)).unwrap();
        assert!(command.stdout(redirected).output().unwrap().status.success());
        assert_eq!(Backup::read(&file).unwrap().head.runs, 3);
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    };
    check(program().args(["export", "--data", text(&data), "-"]));
    cluster.nodes[0].start();
    cluster.ready().await;
    check(gossip_programs::command("gossipctl").args(["--endpoints", &cluster.nodes[0].address, "backup", "-"]));
}

#[test]
fn a_backup_does_not_overwrite_the_callers_key() {
    let certs = Certs::of_three_nodes();
    let flags = certs.flags("operator");
    let key = certs.file("operator.key");
    let args: Vec<_> = flags.iter().map(String::as_str).chain(["backup", text(&key)]).collect();
    let refused = gossipctl(&free_addresses(1), &args);
    assert!(refused.status.code() == Some(254) && printed(&refused).contains("credentials"), "{refused:?}");
}

#[tokio::test]
async fn a_complete_journal_is_exported_whatever_happened_to_the_database() {
    let (cluster, data) = stopped_node().await;
    let file = cluster.folder.path().join("backup");
    let intact = export(&data, &file);
    assert!(intact.status.success() && intact.stderr.is_empty(), "{intact:?}");
    let whole = Backup::read(&file).unwrap();
    assert_eq!(whole.head.runs, 3);
    let check = |name: &str| {
        let before = files(&data);
        let output = export(&data, &file);
        assert!(output.status.success(), "{name}: {output:?}");
        assert!(printed(&output).contains(name) && printed(&output).contains("no entry is lost"), "{name}: {output:?}");
        assert_eq!(Backup::read(&file).unwrap(), whole, "{name}");
        assert!(files(&data) == before, "the export changed the folder");
    };
    let database = fs::read(data.join("db/db")).unwrap();
    let address = cluster.nodes[0].address.as_bytes();
    let in_snapshot = database.windows(address.len()).position(|window| window == address).unwrap();
    for (name, at) in [("db/conf", 15), ("db/db", 5), ("db/db", 24), ("db/db", in_snapshot)] {
        let mut bytes = fs::read(data.join(name)).unwrap();
        bytes[at] ^= 0x10;
        fs::write(data.join(name), &bytes).unwrap();
        check(name);
        bytes[at] ^= 0x10;
        fs::write(data.join(name), &bytes).unwrap();
    }
    fs::remove_dir_all(data.join("db")).unwrap();
    check("db/db");
}

#[tokio::test]
async fn restore_prefers_a_newer_snapshot_whose_term_was_lost_to_an_older_log() {
    let mut cluster = Cluster::start(1, &["--snapshot-entries", "100"]).await;
    let root = cluster.folder.path().to_owned();
    let data = root.join("n1");
    let [older, newer] = ["older", "newer"].map(|name| root.join(name));
    cluster.journaled().await;
    cluster.nodes[0].kill();
    assert!(run_to_end(&["export", "--strict", "--data", text(&data), text(&older)]).status.success());
    let older_head = Backup::read(&older).unwrap().head;
    assert!(older_head.term > 1);
    cluster.nodes[0].start();
    create_runs(&cluster, 0..120).await;
    until("a snapshot", async || cluster.client.status().await.unwrap().snapshot_index > older_head.index + 9).await;
    cluster.nodes[0].kill();
    fs::remove_dir_all(data.join("journal")).unwrap();
    let lossy = export(&data, &newer);
    assert_eq!(lossy.status.code(), Some(4), "{lossy:?}");
    for expected in ["in an unknown term", "journal is missing or empty", "are lost"] {
        assert!(printed(&lossy).contains(expected), "{lossy:?}");
    }

    let address = cluster.nodes[0].address.clone();
    let peers = format!("n1={address}");
    fs::remove_dir_all(&data).unwrap();
    let restored =
        run_to_end(&["restore", text(&newer), text(&older), "--data", text(&data), "--id", "n1", "--peers", &peers]);
    assert!(restored.status.success() && printed(&restored).contains("newer is the newest backup"), "{restored:?}");
    cluster.nodes[0] = Node::new(&root, "n1", &address, &["--peers", &peers]);
    cluster.client.get_run("r0", gossip_client::Consistency::Linearizable).await.unwrap();
}

#[test]
fn a_folder_at_level_0_is_exported_without_changes_although_its_configuration_is_corrupt() {
    let folder = crate::released::unpack("0.1.0");
    let data = folder.path().join("n1");
    let file = folder.path().join("backup");
    let intact = export(&data, &file);
    assert!(intact.status.success() && intact.stderr.is_empty(), "{intact:?}");
    let whole = Backup::read(&file).unwrap();
    assert_eq!(whole.head.runs, 5);
    fs::write(data.join("db/conf"), "segment_size: 1\nuse_compression: maybe").unwrap();
    let before = files(&data);
    let output = export(&data, &file);
    assert!(output.status.success() && printed(&output).contains("db/conf is corrupt"), "{output:?}");
    assert_eq!(Backup::read(&file).unwrap(), whole);
    assert!(files(&data) == before, "the export changed the folder");
}

#[tokio::test]
async fn root_is_told_how_to_return_new_files_to_the_owner_of_the_folder() {
    let (mut cluster, data) = stopped_node().await;
    let backup = cluster.folder.path().join("backup");
    let empty = cluster.folder.path().join("it's empty");
    fs::create_dir(&empty).unwrap();
    // Only root can give a folder away. Other users must get no warning.
    let is_root = [&data, &empty].iter().all(|folder| chown(folder, Some(54_321), Some(54_322)).is_ok());
    let remedy = "chown -R 54321:54322 '";
    let warns = |output: Output| {
        assert!(output.status.success(), "{output:?}");
        printed(&output).contains(remedy)
    };
    assert!(!warns(export(&data, &backup)), "this export creates no file in the folder");
    fs::remove_file(data.join("LOCK")).unwrap();
    assert_eq!(warns(export(&data, &backup)), is_root);

    let restored =
        run_to_end(&["restore", text(&backup), "--data", text(&empty), "--id", "n1", "--peers", "n1=127.0.0.1:1"]);
    assert_eq!(printed(&restored).contains(r"/it'\''s empty'"), is_root, "{restored:?}");
    assert_eq!(warns(restored), is_root);

    cluster.nodes[0].start();
    cluster.ready().await;
    assert_eq!(cluster.nodes[0].log().contains(remedy), is_root);
}
