//! The HTTP listener: the status page, the probes and `/metrics`.

mod access;
mod http;
mod jobs;

use std::fs::{self, Permissions};
use std::io::{BufRead, BufReader};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use gossip_client::{Cursor, OpId, ShardSpec};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use sha2::{Digest, Sha256};

use crate::kit::{Cluster, Node, RUN, free_addresses, gossipctl, program, run_to_end, scrape, until};
use http::{Connection, get};

const LEASE: Duration = Duration::from_secs(600);

/// Starts nodes with `--http-listen`, and returns those addresses too.
pub(crate) async fn start(count: usize, flags: &[&str]) -> (Cluster, Vec<String>) {
    let pages = free_addresses(count);
    let own_flags = |name: &str| vec!["--http-listen".into(), pages[name[1..].parse::<usize>().unwrap() - 1].clone()];
    let cluster = Cluster::start_as(count, flags, None, own_flags).await;
    (cluster, pages)
}

/// Waits until a page contains a text, and returns the page. Reports are cached briefly.
pub(crate) async fn page_with(address: &str, path: &str, text: &str) -> String {
    let mut page = String::new();
    until(&format!("{text:?} in {path}"), async || {
        page = get(address, path).body;
        page.contains(text)
    })
    .await;
    page
}

#[tokio::test]
async fn pages_show_progress_holders_and_parked_shards() {
    let (cluster, pages) = start(1, &[]).await;
    let client = &cluster.client;
    assert!(get(&pages[0], "/").body.contains("No runs."));
    cluster.prepare(4).await;
    page_with(&pages[0], "/", "4 shards waiting, and no worker holds a lease").await;

    let acquire = async |shard, worker| client.acquire(OpId::random(), RUN, shard, worker, LEASE, Duration::ZERO).await;
    client.complete(OpId::random(), RUN, &acquire("s0", "ann").await.unwrap().lease, None).await.unwrap();
    client.park(OpId::random(), RUN, &acquire("s1", "ann").await.unwrap().lease, "disk full").await.unwrap();
    acquire("s2", "bob").await.unwrap();

    let overview = page_with(&pages[0], "/", "1 worker<").await;
    assert!(overview.contains("1 of 4 shards") && overview.contains("href=\"./run/default/r\""), "{overview}");
    assert!(overview.find("1 shard parked").unwrap() < overview.find("id=\"runs\"").unwrap(), "{overview}");
    let run = page_with(&pages[0], "/run/default/r", ">bob<").await;
    assert!(run.find("disk full").unwrap() < run.find(">bob<").unwrap() && !run.contains(">ann<"), "{run}");
    let cells = run.split_once("id=\"key-space\"").unwrap().1.split("<i class=\"").skip(1);
    let colours: Vec<_> = cells.map(|cell| cell.split('"').next().unwrap()).collect();
    assert_eq!(colours, ["done", "parked", "leased", "waiting"]);

    client.fail_run(OpId::random(), RUN, "wrong input").await.unwrap();
    let run = page_with(&pages[0], "/run/default/r", "wrong input").await;
    assert!(run.contains("3 cancelled") && !run.contains(">bob<"), "{run}");
    page_with(&pages[0], "/", "wrong input").await;
    client.delete_run(OpId::random(), RUN).await.unwrap();
    page_with(&pages[0], "/", "No runs.").await;
    page_with(&pages[0], "/run/default/r", "404 Not Found").await;
}

#[tokio::test]
async fn user_text_is_escaped_and_the_policy_allows_only_the_style_sheet() {
    const MARKUP: &str = "<script>\"&</script>";
    const ESCAPED: &str = "&lt;script&gt;&quot;&amp;&lt;/script&gt;";
    let (cluster, pages) = start(1, &[]).await;
    let client = &cluster.client;
    client.create_run(OpId::random(), RUN, format!("metadata{MARKUP}").into()).await.unwrap();
    let shards = vec![ShardSpec::new("s", format!("a{MARKUP}"), format!("z{MARKUP}"))];
    client.register_shards(OpId::random(), RUN, shards, true).await.unwrap();
    let lease = client.acquire(OpId::random(), RUN, "s", "w", LEASE, Duration::ZERO).await.unwrap().lease;
    client.checkpoint(OpId::random(), RUN, &lease, Cursor::at(format!("m{MARKUP}"))).await.unwrap();
    client.park(OpId::random(), RUN, &lease, &format!("parked{MARKUP}")).await.unwrap();
    let parked = page_with(&pages[0], "/run/default/r", &format!("parked{ESCAPED}")).await;
    for prefix in ["metadata", ">a", ">z", ">m", "title=\"From s at a"] {
        assert!(parked.contains(&format!("{prefix}{ESCAPED}")), "{prefix}: {parked}");
    }
    client.fail_run(OpId::random(), RUN, &format!("failed{MARKUP}")).await.unwrap();
    let failed = page_with(&pages[0], "/", &format!("failed{ESCAPED}")).await;
    let from_path = get(&pages[0], "/run/default/\"&'").body;
    let from_query = get(&pages[0], "/?x=&lt;'").body;
    assert!(from_path.contains("&quot;") && from_query.contains("&amp;lt;"), "{from_path}\n{from_query}");
    assert!(!parked.contains("<script") && !failed.contains("<script"));

    let style = parked.split_once("<style>").unwrap().1.split_once("</style>").unwrap().0;
    let policy = format!("default-src 'none'; style-src 'sha256-{}';", BASE64_STANDARD.encode(Sha256::digest(style)));
    for path in ["/", "/run/default/r", "/missing", "/metrics"] {
        let head = get(&pages[0], path).head;
        assert!(head.contains(&policy) && head.contains("frame-ancestors 'none'"), "{path}: {head}");
        assert!(head.contains("nosniff") && head.contains("no-store"), "{path}: {head}");
    }
    assert!(!parked.contains(" style="), "the policy blocks style attributes");
}

#[tokio::test]
async fn a_real_job_shows_its_failed_and_skipped_items() {
    let (cluster, pages) = start(1, &[]).await;
    let ctl = |args: &[&str]| gossipctl(cluster.client.endpoints(), args).status.code();
    let list = cluster.folder.path().join("list");
    std::fs::write(&list, "a\nb\n<i>bad</i>\nc\n").unwrap();
    assert_eq!(ctl(&["run", "create", "job", "--lines", list.to_str().unwrap()]), Some(0));
    let script = r#"case "$1" in *bad*) echo "<b>no</b>" >&2; exit 7;; esac"#;
    assert_eq!(ctl(&["work", "job", "--tries", "1", "--", "sh", "-c", script, "sh", "{}"]), Some(5));
    page_with(&pages[0], "/", "1 item failed").await;
    let page = page_with(&pages[0], "/run/default/job", "3 of 4 items").await;
    for text in ["&lt;i&gt;bad&lt;/i&gt;", "exit code 7", "&lt;b&gt;no&lt;/b&gt;", "title=\"#3: 1 failed\""] {
        assert!(page.contains(text), "{text}: {page}");
    }
    until("level 2", async || ctl(&["run", "skip", "job"]) == Some(0)).await;
    let overview = page_with(&pages[0], "/", "1 skipped").await;
    assert!(overview.contains("3 of 4 items") && !overview.contains("Needs attention"), "{overview}");
}

#[tokio::test]
async fn a_follower_shows_expired_leases_and_still_serves_without_a_majority() {
    let (mut cluster, pages) = start(3, &[]).await;
    cluster.prepare(2).await;
    let follower = (cluster.leader().await + 1) % 3;
    let page = &pages[follower];
    until("readiness", async || get(page, "/ready").status == 200).await;
    // No later log entry advances the lease clock.
    cluster.client.acquire(OpId::random(), RUN, "s0", "w", Duration::from_millis(200), Duration::ZERO).await.unwrap();
    page_with(page, "/run/default/r", "1 lease expired").await;

    for index in (0..3).filter(|index| *index != follower) {
        cluster.nodes[index].kill();
    }
    let overview = page_with(page, "/", "No leader.").await;
    assert!(overview.contains("0 of 2 shards") && !overview.contains("All members are up"), "{overview}");
    page_with(page, "/", "Member <strong>").await;
    let statuses = ["/", "/run/default/r", "/metrics", "/live", "/ready"].map(|path| get(page, path).status);
    assert_eq!(statuses, [200, 200, 200, 200, 503]);
}

#[tokio::test]
async fn a_starting_node_is_live_but_not_ready() {
    let folder = tempfile::tempdir().unwrap();
    let addresses = free_addresses(2);
    // The seed never responds, so the node waits to join.
    let seed = TcpListener::bind("127.0.0.1:0").unwrap();
    let flags = ["--join", &seed.local_addr().unwrap().to_string(), "--http-listen", &addresses[1]];
    let _node = Node::new(folder.path(), "n4", &addresses[0], &flags);
    until("the listener", async || TcpStream::connect(&addresses[1]).is_ok()).await;
    assert_eq!(get(&addresses[1], "/live").status, 200);
    assert!(get(&addresses[1], "/metrics").body.contains("\ngossip_ready 0\n"));
    for path in ["/ready", "/", "/run/default/r"] {
        let response = get(&addresses[1], path);
        assert!(response.status == 503 && response.body.contains("the node is starting"), "{path}: {response:?}");
    }
}

#[tokio::test]
async fn invalid_requests_get_clear_errors() {
    let (cluster, pages) = start(1, &[]).await;
    for (path, status, text) in [
        ("/run/default/none", 404, "no run none in tenant default"),
        ("/run/default", 404, "no page at this address"),
        ("/run/default/a%20b", 400, "run: "),
        ("/run", 400, "tenant: "),
        ("/?page=0", 400, "page: must be a positive number"),
        ("/?page=18446744073709551615", 200, "No runs."),
    ] {
        let response = get(&pages[0], path);
        assert!(response.status == status && response.body.contains(text), "{path}: {response:?}");
    }
    let post = Connection::plain(&pages[0]).send("POST", "/", &["Host: localhost"]).unwrap();
    assert!(post.status == 405 && post.head.contains("GET, HEAD"), "{post:?}");

    cluster.client.create_run(OpId::random(), "..", Vec::new()).await.unwrap();
    page_with(&pages[0], "/", "href=\"./run?tenant=default&amp;run=..\"").await;
    assert_eq!(get(&pages[0], "/run?tenant=default&run=..").status, 200);
}

#[tokio::test]
async fn plaintext_listeners_reject_foreign_host_names() {
    let folder = tempfile::tempdir().unwrap();
    let [address, page, metrics] = free_addresses(3).try_into().unwrap();
    let listeners = ["--http-listen", &page, "--metrics-listen", &metrics];
    let names = ["--peers", "n1=own.invalid:1", "--http-hosts", "a.example, status.example"];
    let _node = Node::new(folder.path(), "n1", &address, &[listeners, names].concat());
    until("the listeners", async || [&page, &metrics].iter().all(|port| TcpStream::connect(port).is_ok())).await;

    let status =
        |port, path, host| Connection::plain(port).send("GET", path, &[&format!("Host: {host}")]).unwrap().status;
    for port in [&page, &metrics] {
        for host in
            ["LOCALHOST:8000", "127.0.0.1:1", "[::1]:7080", "192.0.2.1", "n1", "own.invalid", "Status.example.:80"]
        {
            assert_eq!(status(port, "/metrics", host), 200, "{host}");
        }
        for host in ["example.org", "localhost.example.org", "127.0.0.1.example.org:80", "x.a.example", "a b", ""] {
            let statuses = ["/", "/run/default/r", "/metrics", "/live"].map(|path| status(port, path, host));
            assert_eq!(statuses, [403, 403, 403, 200], "{host}");
        }
        assert_eq!(status(port, "http://example.org/", "localhost"), 403);
    }
}

#[tokio::test]
async fn idle_connections_do_not_block_probes() {
    let (_cluster, pages) = start(1, &[]).await;
    let mut idle = Vec::new();
    for _ in 0..6 {
        idle.extend((0..50).map(|_| Connection::plain(&pages[0])));
        assert_eq!(get(&pages[0], "/live").status, 200);
    }
    assert!(idle[0].send("GET", "/live", &[]).is_err(), "the oldest connection must have been closed");
}

#[tokio::test]
async fn the_metrics_port_serves_no_tenant_data() {
    let metrics = free_addresses(1).remove(0);
    let (cluster, pages) = start(1, &["--metrics-listen", &metrics]).await;
    cluster.client.create_run(OpId::random(), "payroll", Vec::new()).await.unwrap();
    page_with(&pages[0], "/", "payroll").await;
    for path in ["/", "/run/default/payroll"] {
        let body = get(&metrics, path).body;
        assert!(body.contains("gossip_ready") && !body.contains("payroll"), "{path}: {body}");
    }
    assert!(scrape(&pages[0]).contains("gossip_operations_total{operation=\"create-run\""));
}

#[test]
fn a_taken_port_stops_a_node_but_not_dev() {
    let socket = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = socket.local_addr().unwrap().to_string();
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("n1");
    let address = free_addresses(1).remove(0);
    let flags = ["--id", "n1", "--listen", &address, "--peers", &format!("n1={address}"), "--http-listen", &taken];
    let output = run_to_end(&[&flags[..], &["--data", data.to_str().unwrap()]].concat());
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.code() == Some(2) && stderr.contains("--http-listen: cannot listen on"), "{stderr}");
    assert!(!data.exists());

    let mut command = program();
    command.args(["dev", "--listen", "127.0.0.1:0", "--http-listen", &taken]).stdout(Stdio::piped());
    let mut dev = command.spawn().unwrap();
    let mut lines = BufReader::new(dev.stdout.take().unwrap()).lines().map(Result::unwrap);
    let page = lines.find_map(|line| Some(line.split_once("http://")?.1.trim_end_matches('/').to_owned()));
    let request = |page: &str| Connection::plain(page).send("GET", "/metrics", &["Host: localhost"]);
    let response = page.as_deref().filter(|page| *page != taken).map(request);
    kill(Pid::from_raw(i32::try_from(dev.id()).unwrap()), Signal::SIGTERM).unwrap();
    assert!(dev.wait().unwrap().success());
    assert_eq!(response.expect("dev prints another address").unwrap().status, 200);
}

#[test]
fn dev_serves_other_users_only_with_insecure() {
    if fs::metadata("/proc/self").unwrap().uid() != 0 {
        eprintln!("skipped: only root can act as other users");
        return;
    }
    const OWNER: u32 = 65_533;
    const OTHER: u32 = 65_532;
    // Those users may not be able to reach the build's folder.
    let folder = tempfile::tempdir().unwrap();
    fs::set_permissions(folder.path(), Permissions::from_mode(0o755)).unwrap();
    for name in ["gossip-worker", "gossipctl"] {
        fs::copy(gossip_programs::command(name).get_program(), folder.path().join(name)).unwrap();
    }
    let run_as = |user: u32, program: &Path| {
        let mut command = Command::new(program);
        command.env_clear().current_dir(&folder).uid(user).gid(user);
        command
    };

    for (flags, serves_others) in [(&[][..], false), (&["--insecure"], true)] {
        let [address, page] = free_addresses(2).try_into().unwrap();
        let mut command = run_as(OWNER, &folder.path().join("gossip-worker"));
        command.args(["dev", "--listen", &address, "--http-listen", &page]).args(flags);
        let mut dev = command.stdout(Stdio::piped()).spawn().unwrap();
        BufReader::new(dev.stdout.as_mut().unwrap()).read_line(&mut String::new()).unwrap();

        let request =
            format!("exec 3<>/dev/tcp/{}; printf 'GET / HTTP/1.0\\r\\n\\r\\n' >&3; cat <&3", page.replace(':', "/"));
        let results = [OWNER, 0, OTHER].map(|user| {
            let list = ["--endpoints", &address, "--timeout", "60s", "run", "list"];
            let call = run_as(user, &folder.path().join("gossipctl")).args(list).output().unwrap();
            let page = run_as(user, Path::new("/bin/bash")).args(["-c", &request]).output().unwrap();
            (user, call, String::from_utf8(page.stdout).unwrap())
        });
        kill(Pid::from_raw(i32::try_from(dev.id()).unwrap()), Signal::SIGTERM).unwrap();
        dev.wait().unwrap();

        for (user, call, page) in results {
            let is_served = user != OTHER || serves_others;
            assert_eq!(call.status.success(), is_served, "{user}: {call:?}");
            assert_eq!(String::from_utf8_lossy(&call.stderr).contains("--insecure"), !is_served, "{user}: {call:?}");
            assert!(page.starts_with(if is_served { "HTTP/1.0 200" } else { "HTTP/1.0 401" }), "{user}: {page}");
        }
    }
}
