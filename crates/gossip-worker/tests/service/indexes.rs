//! Every response has a log index, and a read at that index sees the write on any node.

use gossip_client::{Consistency, Error, LogPlace, OpId, with_place};

use crate::kit::Cluster;

#[tokio::test]
async fn a_caller_reads_its_own_writes_from_any_node() {
    let cluster = Cluster::start(3, &[]).await;
    for number in 0..20 {
        let run = format!("r{number}");
        let op = OpId::random();
        let create = |op| with_place(cluster.client.create_run(op, &run, Vec::new()));
        let (made, first) = create(op).await;
        let made = made.unwrap();
        let first = first.unwrap();
        assert_eq!((first.index, first.effect_index), (made.changed_at, made.changed_at));
        let (again, second) = create(op).await;
        let LogPlace { index, effect_index, lease_clock_ms } = second.unwrap();
        assert!(index > first.index && lease_clock_ms >= first.lease_clock_ms);
        assert_eq!((again.unwrap(), effect_index), (made, first.index), "it took place once");
        let (refused, place) = create(OpId::random()).await;
        assert_eq!(refused.unwrap_err().reason, "RUN_EXISTS");
        assert!(place.is_some_and(|place| place.index > index && place.effect_index == 0), "{place:?}");
        for node in 0..3 {
            let client = cluster.long_attempt_at(node);
            let read = client.at_least(first.index).get_run(&run, Consistency::Stale).await.unwrap();
            assert!(read.stale && read.applied >= first.index);
        }
    }
}

#[tokio::test]
async fn a_rejected_read_reports_its_index_and_a_read_at_a_future_index_times_out() {
    let cluster = Cluster::start(1, &[]).await;
    let node = cluster.long_attempt_at(0);
    let (refused, place) = with_place(node.at_least(1).get_run("none", Consistency::Stale)).await;
    assert_eq!(refused.unwrap_err().reason, "RUN_NOT_FOUND");
    assert!(place.is_some_and(|place| place.index > 0), "{place:?}");
    let (waited, place) = with_place(cluster.at(0).at_least(1 << 40).get_run("none", Consistency::Stale)).await;
    assert!(matches!(waited, Err(Error { definite: true, .. })) && place.is_none(), "{waited:?}");
}
