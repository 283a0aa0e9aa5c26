//! Power loss, corruption, full disks and I/O errors, on simulated disks.

use gossip_testkit::disk::{Failure, Loss};
use gossip_testkit::rng::Stream;

use crate::world::nodes::{self, Node};
use crate::world::random::{bits, index, within};
use crate::world::time::{Millis, TICK, sleep, wait_for};

/// How long a node may run on a bad disk before the operator replaces it.
const TIME_TO_FAIL: Millis = 500;

/// The purpose of the streams that decide what a fault does to a disk.
const DISK_STREAM: u64 = 5;

fn disk_random() -> Stream {
    Stream::numbered(bits(), DISK_STREAM, 0)
}

/// A write and its sync are one step of a task. So the disks stop a few operations ahead, which may be inside a write.
pub(super) async fn interrupt_writes(hit: &[usize]) {
    for &node in hit {
        nodes::with(node, Node::expect_failure);
        nodes::with(node, |node| node.disk.fail_after(within(0, 4), Failure::Crash));
    }
    sleep(2 * TICK).await;
}

pub(super) async fn lose_power(hit: &[usize]) {
    interrupt_writes(hit).await;
    for &node in hit {
        nodes::kill(node);
        nodes::with(node, |node| node.disk.lose_power(&mut disk_random(), &Loss::ALL));
    }
}

/// Leaves no space for a moment. A node that has not stopped by then gets its space back, and writes again.
pub(super) async fn fill(hit: &[usize]) {
    let have_stopped = || !hit.iter().any(|node| nodes::is_up(*node));
    for &node in hit {
        nodes::with(node, Node::expect_failure);
        nodes::with(node, |node| node.set_full(true));
    }
    wait_for(TIME_TO_FAIL, have_stopped).await;

    hit.iter().for_each(|node| nodes::with(*node, |node| node.set_full(false)));
    wait_for(TIME_TO_FAIL, have_stopped).await;
}

/// Corrupts a node's data, or fails an operation instead. Returns a description.
pub(super) async fn damage(node: usize) -> &'static str {
    let kind = index(4);
    if kind == 0 {
        nodes::kill(node);
    }
    let what = nodes::with(node, |node| match kind {
        0 => {
            node.disk.corrupt(&mut disk_random());
            node.start();
            "a file was corrupted"
        }
        1 => {
            node.disk.fail_next_sync();
            "a sync failed"
        }
        2 => {
            node.disk.fail_after(within(0, 8), Failure::Io);
            "an operation failed with EIO"
        }
        _ => {
            node.disk.fail_after(within(0, 8), Failure::NoSpace);
            "an operation failed with ENOSPC"
        }
    });
    nodes::with(node, Node::expect_failure);
    wait_for(TIME_TO_FAIL, || !nodes::is_up(node)).await;
    what
}
