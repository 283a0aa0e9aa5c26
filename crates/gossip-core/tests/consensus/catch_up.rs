//! The leader keeps the log that the receiver of a snapshot needs next.

use std::time::Duration;

use gossip_core::consensus::Config;

use crate::net::Net;

#[test]
fn snapshots_wait_for_a_follower_that_is_catching_up_but_only_within_the_bound() {
    for (catch_up_bytes, is_postponed) in [(1 << 20, true), (100, false)] {
        let config = Config { snapshot_entries: 20, keep_entries: 5, catch_up_bytes, ..Config::default() };
        let mut net = Net::new(3, 9, config);
        let leader = net.await_leader();
        let follower = leader % 3 + 1;
        let write = |net: &mut Net| {
            for n in 0..100 {
                net.submit(leader, n, Duration::ZERO);
                net.run(Duration::from_millis(10));
            }
        };
        net.crash(follower);
        write(&mut net);
        // The follower gets the snapshot, but takes 5 s to acknowledge it.
        net.slow_disks.insert(follower, 5_000);
        net.start(follower);
        net.run_until("the snapshot", |net| net.group(follower).status().applied > 50);
        net.run(Duration::from_millis(50));
        let sent = net.group(leader).status().snapshot;
        write(&mut net);
        assert_eq!(net.group(leader).status().snapshot == sent, is_postponed);

        net.slow_disks.clear();
        net.run_until("the catch-up", |net| net.group(follower).status().applied == net.group(leader).status().applied);
        write(&mut net);
        assert!(net.group(leader).status().snapshot > sent + 100, "snapshots resume");
    }
}
