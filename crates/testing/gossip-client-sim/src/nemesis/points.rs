//! Arms the nodes' fault points, through files on their disks.

use std::path::PathBuf;

use gossip_storage::backend::{Backend, OpenMode};
use gossip_testkit::schedule::Point;

use crate::scenario::Scenario;
use crate::world::nodes;
use crate::world::time::{Millis, wait_for};

const POINTS: &str = "/dev/null/points";
const REACHED: &str = "reached";
const LONGEST_WAIT: Millis = 2_000;

pub(super) struct Points {
    armed: Option<Point>,
}

fn point_file(name: &str) -> PathBuf {
    [POINTS, name].iter().collect()
}

fn is_reached() -> bool {
    nodes::all().any(|node| nodes::with(node, |node| node.disk.exists(&point_file(REACHED))))
}

impl Points {
    pub(super) fn new(scenario: &Scenario) -> Self {
        if scenario.schedule.arms_points() {
            gossip_worker::fault_points::enable(POINTS.as_ref());
        }
        Points { armed: None }
    }

    pub(super) fn arm(&mut self, point: Point) {
        self.release();
        self.armed = Some(point);
        for disk in nodes::all().map(|node| nodes::with(node, |node| node.disk.clone())) {
            // A failing disk leaves its node unarmed.
            let _ = disk.create_dir(POINTS.as_ref());
            let _ = disk.open(&point_file(point.name()), OpenMode::Create);
        }
    }

    pub(super) async fn await_exchange(&self) {
        if self.armed.is_some() {
            wait_for(LONGEST_WAIT, is_reached).await;
        }
    }

    /// Returns the point if an exchange has reached it.
    pub(super) fn release(&mut self) -> Option<Point> {
        let point = self.armed.take()?;
        let was_reached = is_reached();
        for node in nodes::all() {
            // A new disk has no such folder.
            let _ = nodes::with(node, |node| node.disk.remove(POINTS.as_ref()));
        }
        was_reached.then_some(point)
    }
}
