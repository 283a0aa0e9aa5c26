//! Byte quotas and retention, with real nodes.

mod small_disks;

use std::time::Duration;

use gossip_client::{Amounts, Client, Consistency, Cursor, Error, Quotas, Reason, ShardSpec};

use crate::kit::{Cluster, RUN, STABLE_LEADER, TEST_TIMEOUT, scrape, until};

async fn quotas(client: &Client) -> Quotas {
    client.get_quota(Consistency::Linearizable).await.unwrap().value
}

/// Creates a run of about 1 MiB.
async fn create(client: &Client, run: &str) -> Result<(), Error> {
    let spec = |n: u8| ShardSpec { metadata: vec![n; 16_000], ..ShardSpec::new(format!("s{n}"), [n], [n + 1]) };
    client.create_run(client.op_id(), run, Vec::new()).await?;
    client.register_shards(client.op_id(), run, (0..64).map(spec).collect(), true).await.map(drop)
}

#[tokio::test]
#[ignore = "slow"]
async fn a_full_tenant_is_refused_but_its_holders_and_other_tenants_are_served() {
    // The majority decides.
    let memory = |name: &str| vec!["--memory-mib".into(), if name != "n2" { "128" } else { "4096" }.into()];
    // An election during a large request would make its refusal indefinite.
    let flags = ["--snapshot-entries", "100", STABLE_LEADER];
    let mut cluster = Cluster::start_as(3, &flags, None, memory).await;
    let client = cluster.client_with_long_attempts();
    until("the default quota", async || quotas(&client).await.cluster_quota == Some(8 << 20)).await;
    create(&client, RUN).await.unwrap();
    let mut runs = 0;
    let refused = loop {
        runs += 1;
        assert!(runs < 8, "no run was refused");
        if let Err(error) = create(&client, &format!("r{runs}")).await {
            break error;
        }
    };
    assert_eq!((refused.kind(), &refused.metadata["field"][..]), (Reason::LimitExceeded, "quota.bytes_per_tenant"));
    assert!(refused.definite && refused.message.contains("gossipctl run delete"), "{refused}");
    create(&client.for_tenant("other"), RUN).await.unwrap();

    let lease = client.claim(client.op_id(), RUN, "w", TEST_TIMEOUT, Duration::ZERO).await.unwrap().lease;
    for _ in 0..200 {
        client.renew(client.op_id(), RUN, &lease, TEST_TIMEOUT).await.unwrap();
    }
    client.checkpoint(client.op_id(), RUN, &lease, Cursor::at([0])).await.unwrap();
    client.complete(client.op_id(), RUN, &lease, None).await.unwrap();

    let before = quotas(&client).await;
    cluster.nodes.iter_mut().for_each(|node| node.restart_with(&[]));
    cluster.ready().await;
    assert_eq!(quotas(&client).await, before);
    assert_eq!(create(&client, "more").await.unwrap_err().kind(), Reason::LimitExceeded);
    client.cancel_run(client.op_id(), "r1", "").await.unwrap();
    client.delete_run(client.op_id(), "r1").await.unwrap();
    create(&client, "again").await.unwrap();
}

#[tokio::test]
async fn a_quota_of_one_tenant_is_lowered_and_restored_without_deleting_anything() {
    let cluster = Cluster::start(1, &[]).await;
    let client = &cluster.client;
    cluster.settled().await;
    cluster.prepare(2).await;
    let set = async |bytes| {
        let quota = Amounts { bytes: Some(bytes), ..Amounts::default() };
        client.set_quotas(client.op_id(), Some("default"), quota, None).await.unwrap();
    };
    set(1).await;
    assert_eq!(create(client, "new").await.unwrap_err().kind(), Reason::LimitExceeded);
    create(&client.for_tenant("other"), "new").await.unwrap();
    client.claim(client.op_id(), RUN, "w", TEST_TIMEOUT, Duration::ZERO).await.unwrap();

    let first = client.list_quotas(None, 1, Consistency::Linearizable).await.unwrap().value;
    assert_eq!((first.tenants[0].quota.bytes, first.tenants[0].used.shards), (Some(1), Some(2)));
    let second = client.list_quotas(first.next.as_deref(), 1, Consistency::Linearizable).await.unwrap().value;
    assert_eq!(
        (&second.tenants[0].tenant[..], second.tenants[0].quota, second.next),
        ("other", first.tenant_default, None)
    );
    set(0).await;
    create(client, "new").await.unwrap();
}

#[tokio::test]
async fn an_idle_cluster_deletes_only_ended_runs_whose_retention_has_passed() {
    let cluster = Cluster::start(1, &[]).await;
    let client = &cluster.client;
    cluster.settled().await;
    for run in ["ended", "kept", "live"] {
        client.create_run(client.op_id(), run, Vec::new()).await.unwrap();
        let retention = (run != "kept").then_some(Duration::from_secs(1));
        client.set_run_retention(client.op_id(), run, retention).await.unwrap();
    }
    for run in ["kept", "ended"] {
        client.cancel_run(client.op_id(), run, "").await.unwrap();
    }
    let names = async || -> Vec<String> {
        let runs = client.list_runs(None, 0, Consistency::Linearizable).await.unwrap().value.items;
        runs.into_iter().map(|run| run.run).collect()
    };
    until("the deletion", async || names().await.len() < 3).await;
    assert_eq!(names().await, ["kept", "live"]);
}

#[tokio::test]
#[ignore = "slow"]
async fn idle_time_reaches_the_followers_and_survives_the_leader() {
    let mut cluster = Cluster::start(3, &[]).await;
    cluster.settled().await;
    cluster.prepare(1).await;
    let client = cluster.client.clone();
    let leader = cluster.leader().await;
    let follower = cluster.long_attempt_at((leader + 1) % 3);
    let clock = async || follower.status().await.unwrap().lease_clock_ms;
    let claim = async |worker| client.claim(client.op_id(), RUN, worker, Duration::from_secs(3), Duration::ZERO).await;
    claim("dead").await.unwrap();
    follower.get_run(RUN, Consistency::Linearizable).await.unwrap();
    let leased = async || follower.run_load(RUN, Consistency::Stale).await.unwrap().value.leased;
    until("the end of the lease", async || leased().await == Some(0)).await;

    client.create_run(client.op_id(), "ended", Vec::new()).await.unwrap();
    client.cancel_run(client.op_id(), "ended", "").await.unwrap();
    client.set_run_retention(client.op_id(), "ended", Some(Duration::from_secs(3_600))).await.unwrap();
    follower.get_run(RUN, Consistency::Linearizable).await.unwrap();
    let retained_since = clock().await;
    until("a part of the retention time", async || clock().await >= retained_since + 2_000).await;
    cluster.nodes[leader].kill();
    claim("next").await.unwrap();
}

#[tokio::test]
#[ignore = "slow"]
async fn the_run_and_shard_quotas_have_ratios() {
    let (cluster, pages) = crate::status::start(1, &["--runs-per-tenant=4", "--shards-per-tenant=10"]).await;
    cluster.prepare(9).await;
    for sample in [r#"{quota="runs_per_tenant"} 0.25"#, r#"{quota="shards_per_tenant"} 0.9"#] {
        until(sample, async || scrape(&pages[0]).contains(sample)).await;
    }
}
