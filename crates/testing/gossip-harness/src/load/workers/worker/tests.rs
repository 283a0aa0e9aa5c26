use std::sync::Arc;

use gossip_check::history::{Op, OpType, Process, Value};
use gossip_client::{LeaseRef, Options, Range};
use gossip_testkit::calls::{Duplicates, Start};
use gossip_testkit::record::recorder::{FirstProcess, Recorder};
use gossip_testkit::workload::Kind;
use tokio::net::TcpListener;

use super::*;

fn worker(address: &str, recorder: &Recorder, gate: &PauseBarrier, load_ended: &watch::Sender<bool>) -> Worker {
    let lease = Duration::from_millis(40);
    let options = Options { deadline: lease, attempt: lease / 2, retries: 0, ..Options::default() };
    let caller = Caller::new(Start {
        endpoints: vec![address.into()],
        options,
        tls: None,
        recorder: recorder.clone(),
        process: 3,
        step: 10,
        lease,
        seed: 77,
        rate: 1000.0,
        duplicates: Duplicates::default(),
    });
    let mix = Kind::FullLifecycle.mix();
    Worker {
        number: 3,
        nodes: vec![NodeAddress { name: "n1".into(), address: address.into() }],
        caller: caller.unwrap(),
        mix,
        seed: 77,
        rotation: Rotation::new(&mix),
        gate: gate.clone(),
        load_ended: load_ended.subscribe(),
        lease,
    }
}

/// The root that each session requested, or `None` for a claim. Background retries are excluded.
fn asked(history: &[Op]) -> Vec<Option<u64>> {
    let own =
        |process: &Process| matches!(process, Process::Client(number) if *number < FirstProcess::Duplicates as i64);
    let invoked = history.iter().filter(|op| op.typ == OpType::Invoke && own(&op.process));
    let asks = invoked.filter(|op| matches!(&op.f[..], "acquire" | "claim"));
    let root = |shard: &str| shard.rsplit_once('-').and_then(|(_, root)| root.parse().ok());
    asks.map(|op| op.value.get("shard").and_then(Value::as_str).and_then(root)).collect()
}

async fn sessions_at(address: &str, wanted: usize) -> (Vec<Option<u64>>, Vec<Op>) {
    let recorder = Recorder::start();
    let load_ended = watch::channel(false).0;
    let worker = worker(address, &recorder, &PauseBarrier::default(), &load_ended);
    let pace = Arc::new(RateLimiter::new(10_000.0));
    let working = tokio::spawn(async move { worker.run(&pace).await });
    while asked(&recorder.history()).len() < wanted {
        sleep(Duration::from_millis(5)).await;
    }
    load_ended.send_replace(true);
    working.await.unwrap();
    let mut found = asked(&recorder.history());
    found.truncate(wanted);
    (found, recorder.history())
}

#[tokio::test]
async fn sessions_follow_the_plan_whatever_their_results() {
    const WANTED: usize = 24;
    // One server refuses connections and the other never responds, which produces definite and indefinite errors.
    let refusing = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap().to_string();
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (refused, history) = sessions_at(&refusing, WANTED).await;
    assert!(history.iter().all(|op| op.typ != OpType::Info), "a refused connection is a definite failure");
    let (unanswered, history) = sessions_at(&silent.local_addr().unwrap().to_string(), WANTED).await;
    assert!(
        history.iter().any(|op| op.process == Process::Client(13)),
        "an unknown outcome retires the process number"
    );
    let meant: Vec<Option<u64>> =
        Kind::FullLifecycle.mix().sessions(77, 3).take(WANTED).map(|session| session.root).collect();
    assert_eq!(refused, meant);
    assert_eq!(unanswered, meant);
    let intents = Kind::FullLifecycle.mix().intents(77, 4);
    let lines = intents.lines().filter_map(|line| line.strip_prefix("3 Session { root: "));
    let written: Vec<bool> = lines.take(WANTED).map(|line| line.starts_with("Some")).collect();
    assert_eq!(written, meant.iter().map(Option::is_some).collect::<Vec<_>>(), "the digest covers the same sessions");
}

#[tokio::test]
async fn the_end_of_the_load_does_not_wait_for_the_rate_limiter() {
    let recorder = Recorder::start();
    let load_ended = watch::channel(false).0;
    let pace = Arc::new(RateLimiter::new(0.01));
    let working =
        (0..3).map(|_| worker("127.0.0.1:1", &recorder, &PauseBarrier::default(), &load_ended)).map(|worker| {
            let pace = Arc::clone(&pace);
            tokio::spawn(async move { worker.run(&pace).await })
        });
    let working: Vec<_> = working.collect();
    sleep(Duration::from_millis(100)).await;
    load_ended.send_replace(true);
    let ended = tokio::time::timeout(Duration::from_secs(30), futures::future::join_all(working)).await;
    assert!(ended.is_ok(), "workers must not wait 100 s for the rate limiter");
}

fn holding(believed: Duration) -> HeldLease {
    let lease = LeaseRef { shard: "main-0-1".into(), worker: "w3".into(), fence: 5 };
    let rest = RemainingKeys::of(&Range::new(vec![0, 1], vec![0, 2]), None);
    HeldLease { lease, believed_until: Moment::now().after(believed), rest, op: OpId::random() }
}

#[tokio::test]
async fn a_section_records_true_times_and_fails_if_it_outlasts_the_lease() {
    let recorder = Recorder::start();
    let gate = PauseBarrier::default();
    let load_ended = watch::channel(false).0;
    let mut worker = worker("127.0.0.1:1", &recorder, &gate, &load_ended);
    worker.section(&holding(Duration::from_secs(5))).await;
    let last = || recorder.history().pop().unwrap();
    assert_eq!(last().typ, OpType::Ok);
    assert!(last().value.get("entered").and_then(Value::as_i64) < last().value.get("left").and_then(Value::as_i64));

    gate.stop(&[3]);
    let held = holding(Duration::from_millis(60));
    let believed = recorder.clock().place(held.believed_until.as_nanos());
    let opened = async {
        sleep(Duration::from_millis(150)).await;
        gate.open()
    };
    let (_, stood) = tokio::join!(worker.section(&held), opened);
    assert_eq!(stood, [3].into(), "the worker paused inside the section");
    assert_eq!((last().typ, last().f.as_ref()), (OpType::Fail, "section"));
    assert!(last().value.get("left").and_then(Value::as_i64).unwrap() > believed, "the exit time is not clamped");
}
