//! The life of a cluster: the operator founds it, changes its members and restores it, as the manual allows.
//!
//! Only a restore or a new founding begins a new history. Each step chooses a fault, and the load continues meanwhile.

pub(crate) mod faults;
pub(crate) mod founding;
pub(crate) mod gossipctl;
pub(crate) mod identity;
pub(crate) mod machines;
pub(crate) mod steps;

use std::rc::Rc;

use anyhow::Result;
use gossip_check::faults::HEAL;
use gossip_check::history::Value;

use self::faults::Faults;
use self::founding::Origin;
use self::identity::Observer;
use self::machines::OldFolders;
use crate::load::shared::Shared;
use crate::nemesis::Nemesis;
use crate::operator::{await_clients, check_rest, connect_workers, replicas, start_load};
use crate::world::hosts::Host;
use crate::world::random::within;
use crate::world::time::{TICK, sleep};
use crate::world::{nodes, stress};

/// An error is a violation after which the remaining checks would be meaningless.
pub(crate) async fn operate(clusters: Vec<Rc<Shared>>) -> Result<()> {
    Host::Operator.boot();
    steps::require_coverage();
    let mut origin = Origin::first();
    let mut old_folders = OldFolders::default();
    let mut earlier_client: Option<Observer> = None;

    for (number, shared) in clusters.iter().enumerate() {
        let has_successor = number + 1 < clusters.len();
        stress::enable(&shared.scenario.stresses);
        shared.fence_floor.set(origin.install()?);
        let client = gossipctl::client()?;
        let mut faults = Faults::new(shared, Nemesis::new(&shared.scenario, &shared.recorder, &client));
        origin.start(&mut faults).await?;

        let load = start_load(shared, &connect_workers(shared)?);
        if let Some(earlier_client) = earlier_client.take() {
            earlier_client.check_successor(origin.is_restored()).await?;
        }
        for _ in 0..within(2, 5) {
            sleep(within(500, 1_500)).await;
            steps::take_one(shared, &mut faults, &mut old_folders).await?;
        }
        if has_successor {
            origin = origin.successor().await?;
        }

        stress::enable(&[]);
        shared.recorder.nemesis(HEAL, Value::Nil, None);
        shared.over.send_replace(true);
        await_clients(shared, || load.is_finished()).await?;
        old_folders.stop();
        if nodes::cluster().len() > 1 {
            replicas::check(&gossipctl::client()?).await?;
        }

        if has_successor {
            earlier_client = Some(Observer::connect(&Vec::from_iter(nodes::all())).await?);
            old_folders.retire_cluster();
        } else {
            check_rest().await?;
        }
        shared.is_complete.set(true);
        // The history is checked between two steps of the simulation.
        sleep(TICK).await;
    }
    Ok(())
}
