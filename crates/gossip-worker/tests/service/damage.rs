//! Failing disks, and corrupted or copied data folders.

use std::fs;
use std::path::Path;

use nix::sys::signal::Signal;

use crate::kit::{Cluster, Node, run_to_end, until};

pub(crate) fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let path = entry.unwrap().path();
        let to = to.join(path.file_name().unwrap());
        if path.is_dir() { copy(&path, &to) } else { fs::copy(&path, &to).map(drop).unwrap() }
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn any_corruption_fails_the_start_with_a_message_and_no_change() {
    let mut cluster = Cluster::start(1, &[]).await;
    cluster.journaled().await;
    cluster.prepare(300).await;
    cluster.nodes[0].signal(Signal::SIGTERM);
    assert!(cluster.nodes[0].ended().success());
    let folder = cluster.folder.path().join("n1");
    let kept = cluster.folder.path().join("kept");
    copy(&folder, &kept);
    let files = ["db", "journal"].into_iter().flat_map(|inner| fs::read_dir(kept.join(inner)).unwrap());
    let files: Vec<_> = files.map(|entry| entry.unwrap().path()).collect();
    let mut random = 1_u64;
    let mut draw = |below: usize| {
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (random >> 33) as usize % below
    };
    let mut refused = 0;
    let mut rounds = 0;
    for file in files.iter().filter(|file| file.is_file() && file.metadata().unwrap().len() > 0).cycle().take(40) {
        rounds += 1;
        fs::remove_dir_all(&folder).unwrap();
        copy(&kept, &folder);
        let damaged = folder.join(file.strip_prefix(&kept).unwrap());
        let mut bytes = fs::read(&damaged).unwrap();
        // The data is at the start of the file.
        let used = bytes.iter().rposition(|byte| *byte != 0).unwrap_or_default() + 1;
        match draw(4) {
            0 => bytes.truncate(draw(used)),
            1 => bytes[draw(used)..used].fill(0),
            2 => (0..20).for_each(|_| bytes[draw(used)] ^= 1 << draw(8)),
            _ => bytes[draw(used)] = 0xff,
        }
        fs::write(&damaged, bytes).unwrap();
        let before = crate::export::files(&folder);
        fs::write(cluster.folder.path().join("n1.log"), "").unwrap();
        cluster.nodes[0].start();
        let node = &mut cluster.nodes[0];
        until("an end or a start", async || node.has_ended() || node.log().contains("leads in term")).await;
        if !node.has_ended() {
            // The corruption did not affect any live data.
            node.kill();
            continue;
        }
        refused += 1;
        let status = node.ended();
        let log = node.log();
        assert_eq!(status.code(), Some(3), "{damaged:?}: {log}");
        assert!(log.lines().last().unwrap_or_default().starts_with("gossip-worker: "), "{log}");
        assert!(crate::export::files(&folder) == before, "{damaged:?}: the start changed the folder: {log}");
    }
    assert!(refused > rounds / 4, "{refused} of {rounds} damaged stores were refused");
}

/// Both processes have the identity of n3.
#[tokio::test]
async fn a_node_on_a_copy_of_a_running_nodes_folder_exits_with_a_message() {
    let mut cluster = Cluster::start(3, &[]).await;
    cluster.prepare(1).await;
    cluster.nodes[2].kill();
    copy(&cluster.folder.path().join("n3"), &cluster.folder.path().join("elsewhere/n3"));
    cluster.nodes[2].start();
    cluster.ready().await;
    let addresses: Vec<_> = (1..).zip(&cluster.nodes).map(|(n, node)| format!("n{n}={}", node.address)).collect();
    let free = crate::kit::free_addresses(1).remove(0);
    let elsewhere = cluster.folder.path().join("elsewhere");
    let mut copied = Node::new(&elsewhere, "n3", &free, &["--peers", &addresses.join(",")]);
    let lines = |cluster: &Cluster| cluster.nodes.iter().map(|node| node.log().lines().count()).sum::<usize>();
    let before = lines(&cluster);
    assert_eq!(copied.ended().code(), Some(2), "{}", copied.log());
    let log = copied.log();
    let says = |word: &str| copied.log().lines().last().unwrap_or_default().contains(word);
    assert!(says("process") && says("n3") && says("cop"), "the cause is not named: {log}");
    cluster.ready().await;
    assert!(lines(&cluster) - before < 40, "{}", cluster.nodes[0].log());
    cluster.client.create_run(gossip_client::OpId::random(), "after", Vec::new()).await.unwrap();
}

#[tokio::test]
async fn an_export_saves_what_precedes_the_damage_and_warns_of_the_rest() {
    let mut cluster = Cluster::start(1, &[]).await;
    cluster.journaled().await;
    for run in 0..300 {
        cluster.client.create_run(cluster.client.op_id(), &format!("r{run}"), vec![7; 16_000]).await.unwrap();
    }
    cluster.nodes[0].kill();
    let data = cluster.folder.path().join("n1");
    let file = cluster.folder.path().join("backup");
    let export = || {
        let ended = run_to_end(&["export", "--data", data.to_str().unwrap(), file.to_str().unwrap()]);
        let warned = String::from_utf8_lossy(&ended.stderr).contains("may lack acknowledged work");
        assert_eq!(ended.status.code(), Some(if warned { 4 } else { 0 }), "{ended:?}");
        let runs = gossip_worker::backup::Backup::read(&file).unwrap().head.runs;
        (runs, warned)
    };
    assert_eq!(export(), (300, false));
    let mut segments: Vec<_> = fs::read_dir(data.join("journal")).unwrap().map(|entry| entry.unwrap().path()).collect();
    segments.sort();
    for (segment, expected) in [(1, 250..300), (0, 1..10)] {
        fs::File::options().write(true).open(&segments[segment]).unwrap().set_len(100_000).unwrap();
        let (runs, warned) = export();
        assert!(warned && expected.contains(&runs), "{runs} runs");
    }
}
