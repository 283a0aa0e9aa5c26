//! A program written against version 0.1.0 (commit db78c04). It uses that version's whole API: every function, every
//! struct field and every enum variant. As long as it compiles, nothing was removed, renamed or changed incompatibly.
//!
//! Do not change it. Later additions have their own tests, and are added here at the next release.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_client::clock::{Clock, Moment, SystemClock, believed_until};
use gossip_client::{
    Child, Client, ClusterView, Consistency, Counts, Cursor, DEADLINE, Error, Grant, Health, JoinResponse, LEASE_LOST,
    LeaseGuard, LeaseOptions, LeaseRecord, LeaseRef, Lost, Member, NodeStatus, OpId, Options, Page, Range, Read,
    Renewal, Role, RunInfo, RunStatus, RunWatch, ShardInfo, ShardSpec, ShardStatus, TRANSPORT, UNREACHABLE,
};

const MINUTE: Duration = Duration::from_secs(60);

#[derive(Debug)]
struct OwnClock;

impl Clock for OwnClock {
    fn now(&self) -> Moment {
        Moment::from_nanos(7).after(MINUTE).before(MINUTE)
    }
}

fn options() -> Options {
    let base = Options::tenant("t").clock(OwnClock);
    let Options { tenant, deadline, attempt, connect, retries, drift_margin, clock } = base.clone();
    Options { tenant, deadline, attempt, connect, retries, drift_margin, clock }.clock(SystemClock)
}

async fn runs(client: &Client, op: OpId) -> Result<(), Error> {
    let specs = vec![
        ShardSpec::new("a", "", "m"),
        ShardSpec { shard: "b".into(), range: Range { start: vec![1], end: vec![] }, metadata: vec![] },
    ];
    let _: RunInfo = client.create_run(op, "r", vec![1]).await?;
    let _: RunInfo = client.register_shards(op, "r", specs, true).await?;
    let _: RunInfo = client.start_run(op, "r").await?;
    let _: RunInfo = client.complete_run(op, "r").await?;
    let _: RunInfo = client.fail_run(op, "r", "why").await?;
    let _: RunInfo = client.cancel_run(op, "r", "why").await?;
    let () = client.delete_run(op, "r").await?;
    let read: Read<RunInfo> = client.get_run("r", Consistency::Linearizable).await?;
    let Read { value, applied, lease_clock_ms, stale } = read;
    let RunInfo { run, status, metadata, reason, roots, counts, changed_at } = value;
    let value = RunInfo { run, status, metadata, reason, roots, counts, changed_at };
    let _ = Read { value, applied, lease_clock_ms, stale };
    let Counts { active, parked, done, split, cancelled } = counts;
    let _ = Counts { active, parked, done, split, cancelled };
    let page: Read<Page<RunInfo>> = client.list_runs(Some("after"), 10, Consistency::Stale).await?;
    let Page { items, next } = page.value;
    let _: (Vec<RunInfo>, Option<String>) = (items, next);
    let mut watch: RunWatch = client.watch_run("r");
    let _: Option<Result<Read<RunInfo>, Error>> = watch.next().await;
    Ok(())
}

async fn shards(client: &Client, op: OpId) -> Result<(), Error> {
    let _: Grant = client.acquire(op, "r", "a", "w", MINUTE, MINUTE).await?;
    let grant: Grant = client.claim(op, "r", "w", MINUTE, MINUTE).await?;
    let Grant { lease, granted_ms, deadline_ms, believed_until, range, cursor, metadata } = grant;
    let renewal: Renewal = client.renew(op, "r", &lease, MINUTE).await?;
    let Renewal { granted_ms: _, deadline_ms: _, believed_until: _ } = renewal;
    let _ = Renewal { granted_ms, deadline_ms, believed_until };
    let _: Cursor = client.checkpoint(op, "r", &lease, Cursor { key: vec![1], token: vec![2] }).await?;
    let () = client.release(op, "r", &lease).await?;
    let () = client.complete(op, "r", &lease, Some(Cursor::at("k"))).await?;
    let () = client.park(op, "r", &lease, "why").await?;
    let _: u64 = client.unpark(op, "r", "a").await?;
    let _: Vec<Child> = client.split_replace(op, "r", &lease, vec![vec![1]]).await?;
    let Child { shard, range: _ } = client.split_residual(op, "r", &lease, vec![1]).await?;
    let _ = Child { shard, range: range.clone() };
    let read: Read<ShardInfo> = client.get_shard("r", "a", Consistency::default()).await?;
    let ShardInfo { shard, parent, range: _, status, fence, lease: record, cursor: _, metadata: _, reason } =
        read.value;
    if let Some(LeaseRecord { worker, granted_ms, deadline_ms }) = record.clone() {
        let _ = LeaseRecord { worker, granted_ms, deadline_ms };
    }
    let also = cursor.clone();
    let meta = metadata.clone();
    let _ = ShardInfo {
        shard,
        parent,
        range: range.clone(),
        status,
        fence,
        lease: record,
        cursor: also,
        metadata: meta,
        reason,
    };
    let _: Read<Page<ShardInfo>> =
        client.list_shards("r", Some(ShardStatus::Parked), None, 5, Consistency::Stale).await?;
    let LeaseRef { shard, worker, fence } = lease;
    let lease = LeaseRef { shard, worker, fence };
    let _ = Grant { lease, granted_ms, deadline_ms, believed_until, range, cursor, metadata };
    Ok(())
}

async fn cluster(client: &Client) -> Result<(), Error> {
    let status: NodeStatus = client.status().await?;
    let _: (String, u64, String, Role, u64) =
        (status.node.clone(), status.node_id, status.cluster_id.clone(), status.role(), status.term);
    let _: (String, String, bool) = (status.leader, status.leader_address, status.ready);
    let members: Vec<Member> = client.members().await?;
    let _: Option<(&str, Health)> = members.first().map(|member| (&member.address[..], member.health()));
    let view: ClusterView = client.view().await?;
    let _: (Vec<Member>, String) = (view.members, view.node);
    let _: String = client.transfer_leader(Some("n2")).await?;
    let _: u64 = client.add_node("n4", "h:1").await?;
    let () = client.remove_node("n4").await?;
    let _: JoinResponse = client.join("n4", "h:1").await?;
    Ok(())
}

async fn guard(client: &Client, op: OpId) -> Result<(), Error> {
    let LeaseOptions { lease, wait, every, notice } = LeaseOptions::lease(MINUTE);
    let options = LeaseOptions { lease, wait, every, notice };
    let guard: LeaseGuard = LeaseGuard::acquire(client, "r", "a", "w", options).await?;
    let other: LeaseGuard = LeaseGuard::claim(client, "r", "w", LeaseOptions::default()).await?;
    let grant: Grant = other.grant().clone();
    let kept: LeaseGuard = LeaseGuard::keep(client, "r", grant, options).await?;
    let _: (&LeaseRef, &Range, &str) = (kept.lease(), kept.range(), kept.run());
    let _: (Result<(), Lost>, Duration, Moment) = (kept.check(), kept.remaining(), kept.believed_until());
    let _: Cursor = guard.checkpoint(op, Cursor::default()).await?;
    let _: Child = guard.split_residual(op, vec![1]).await?;
    let _: Vec<Child> = guard.split_replace(op, vec![vec![1]]).await?;
    let () = guard.complete(op, None).await?;
    let () = kept.park(op, "why").await?;
    let () = other.release().await?;
    match guard.lost().await {
        Lost::Unconfirmed | Lost::Finished => Ok(()),
        Lost::Refused(error) => Err(error),
    }
}

async fn program() -> Result<(), Error> {
    let client: Client = Client::connect(vec!["h:1".into()], options()).await?;
    let op: OpId = client.op_id();
    runs(&client, op).await?;
    shards(&client, OpId::random()).await?;
    cluster(&client.pinned("h:1")).await?;
    guard(&client.for_tenant("u"), OpId::again(op.get())).await
}

/// Checks that no variant was added either, which would break these exhaustive matches.
fn names(run: RunStatus, shard: ShardStatus) -> (&'static str, &'static str) {
    let run = match run {
        RunStatus::Open => "open",
        RunStatus::Active => "active",
        RunStatus::Done => "done",
        RunStatus::Failed => "failed",
        RunStatus::Cancelled => "cancelled",
    };
    let shard = match shard {
        ShardStatus::Active => "active",
        ShardStatus::Parked => "parked",
        ShardStatus::Done => "done",
        ShardStatus::Split => "split",
        ShardStatus::Cancelled => "cancelled",
    };
    (run, shard)
}

#[test]
fn a_program_of_the_last_release_compiles_and_gets_the_same_names() {
    // The program is only compiled, not run, because its nodes do not exist.
    drop(program());
    assert_eq!(names(RunStatus::Open, ShardStatus::Split), (RunStatus::Open.name(), ShardStatus::Split.name()));
    assert!(ShardStatus::Done.is_terminal() && ShardStatus::Parked.to_string() == "parked");
    assert_eq!([UNREACHABLE, DEADLINE, TRANSPORT, LEASE_LOST], ["UNREACHABLE", "DEADLINE", "TRANSPORT", "LEASE_LOST"]);
    let client = Client::lazy(vec!["h:1".into()], options()).unwrap();
    assert_eq!((client.endpoints(), &client.options().tenant[..]), (&["h:1".to_owned()][..], "t"));
    let op = OpId::fresh(9, client.now());
    assert_eq!((op.to_string().len(), op.since() <= Moment::now()), (32, true));
    let sent = Moment::from_nanos(0);
    assert_eq!(believed_until(sent, MINUTE, 0.1).since(sent), MINUTE.mul_f64(0.9));
    let metadata: BTreeMap<String, String> = [("leader-address".to_owned(), "h:2".to_owned())].into();
    let (reason, message) = ("FENCE_MISMATCH".to_owned(), "m".to_owned());
    let error = Error { reason, definite: true, retry_after: None, metadata, message };
    assert_eq!((error.leader_address(), error.is_lease_lost()), (Some("h:2"), true));
    assert_eq!(error.to_string(), "FENCE_MISMATCH: m");
}
