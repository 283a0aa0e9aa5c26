//! The page of a job: running items, causes of failures, and items that no job worker has run.

use std::fs;
use std::time::Duration;

use gossip_client::OpId;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::{LEASE, page_with, start};
use crate::kit::{gossipctl, gossipctl_command, until};

#[tokio::test]
async fn the_page_names_the_running_item_and_groups_failures() {
    let (cluster, pages) = start(1, &[]).await;
    let endpoints = cluster.client.endpoints();
    let folder = cluster.folder.path();
    let bad: String = (1..=7).map(|n| format!("bad{n}\n")).collect();
    fs::write(folder.join("list"), format!("good\n{bad}<slow>\n")).unwrap();
    assert!(
        gossipctl(endpoints, &["run", "create", "job", "--lines", folder.join("list").to_str().unwrap()])
            .status
            .success()
    );
    let script = r#"case $1 in b*) echo "no file $1" >&2; exit 7;;
        *w*) echo $GOSSIP_FENCE > fence; until [ -e go ] || [ ! -e list ]; do sleep 0.05; done;; esac"#;
    let args = ["work", "job", "--tries", "1", "-j", "2", "--", "sh", "-c", script, "sh", "{}"];
    let mut worker = gossipctl_command(endpoints, &args).current_dir(folder).spawn().unwrap();
    let fence = || fs::read_to_string(folder.join("fence")).unwrap_or_default();
    until("the slow item runs", async || fence().ends_with('\n')).await;
    let page = page_with(&pages[0], "/run/default/job", &format!(">{}<", fence().trim())).await;
    for text in [">&lt;slow&gt;<", ">sh</pre>", "Started 2", "Running for "] {
        assert!(page.contains(text), "{text}: {page}");
    }

    fs::write(folder.join("go"), "").unwrap();
    let page = page_with(&pages[0], "/run/default/job", "only failed items left").await;
    assert!(page.contains("7 items: ") && page.contains("and 2 more"), "{page}");
    assert_eq!(page.matches("no file bad").count(), 1, "{page}");
    page_with(&pages[0], "/run/default/job?problems=all", ">bad7<").await;
    let _ = kill(Pid::from_raw(worker.id().cast_signed()), Signal::SIGTERM);
    worker.wait().unwrap();
}

#[tokio::test]
async fn a_job_that_a_shard_worker_has_completed_is_not_done() {
    let (cluster, pages) = start(1, &[]).await;
    let client = &cluster.client;
    assert!(gossipctl(client.endpoints(), &["run", "create", "job", "--ids", "0..500"]).status.success());
    let lease = client.claim(OpId::random(), "job", "w", LEASE, Duration::ZERO).await.unwrap().lease;
    client.complete(OpId::random(), "job", &lease, None).await.unwrap();
    client.complete_run(OpId::random(), "job").await.unwrap();
    let page = page_with(&pages[0], "/", ">incomplete<").await;
    assert!(page.contains("0 of 500 items") && page.contains("500 items did not run"), "{page}");
}
