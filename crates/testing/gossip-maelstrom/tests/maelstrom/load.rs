//! Generated workloads with random partitions and message loss. As in Maelstrom, each client has one request in flight.

use std::time::Duration;

use gossip_core::time::Time;
use serde_json::Value;

use crate::net::Net;

/// The request timeout of a Maelstrom client.
const TIMEOUT: Duration = Duration::from_secs(1);

/// A request and its outcome.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) request: Value,
    pub(crate) invoked: u64,
    /// The response and its arrival time, or `None` after a timeout.
    pub(crate) answered: Option<(u64, Value)>,
}

/// Whether a request took effect, according to its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    Done,
    /// The request definitely had no effect. Holds the error code.
    Refused(u64),
    Unknown,
}

impl Call {
    pub(crate) fn effect(&self) -> Effect {
        match &self.answered {
            Some((_, answer)) if answer["type"] != "error" => Effect::Done,
            Some((_, answer)) => match answer["code"].as_u64().expect("a code") {
                0 | 13 => Effect::Unknown,
                code => Effect::Refused(code),
            },
            None => Effect::Unknown,
        }
    }

    /// The response, if the request succeeded.
    pub(crate) fn answer(&self) -> Option<&Value> {
        self.answered.as_ref().map(|(_, answer)| answer).filter(|answer| answer["type"] != "error")
    }

    pub(crate) fn kind(&self) -> &str {
        self.request["type"].as_str().expect("a type")
    }
}

/// The network faults during a workload.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Network {
    Reliable,
    /// Partitions, one-way cuts and loss rates that change at random intervals.
    Faulty,
}

fn change(net: &mut Net) {
    let nodes = net.nodes.len();
    net.cut.clear();
    match net.draw(4) {
        0 | 1 => {
            let side: Vec<usize> = (0..nodes).filter(|_| net.draw(2) == 0).collect();
            net.split(&side);
        }
        2 => {
            for (a, b) in (0..nodes).flat_map(|a| (0..nodes).map(move |b| (a, b))) {
                if net.draw(5) == 0 {
                    net.cut.insert((a, b));
                }
            }
        }
        _ => {}
    }
    net.loss = [0, 0, 5, 20][net.draw(4) as usize];
}

struct Client {
    waits: Option<(u64, Call)>,
    last: Option<Call>,
    /// The time of the client's next request.
    at: Time,
}

/// Runs `clients` clients, assigned to nodes round-robin, for `length`. `next` builds each request from the client's
/// number and its previous call. `pause` is the maximum think time in milliseconds. Finally heals all network faults
/// and lets the nodes settle.
pub(crate) fn run(
    net: &mut Net,
    (clients, pause, length): (usize, u64, Duration),
    network: Network,
    mut next: impl FnMut(&mut Net, usize, Option<&Call>) -> Value,
) -> Vec<Call> {
    let end = net.now + length;
    let mut changes = net.now;
    let mut done = Vec::new();
    let mut all: Vec<Client> = (0..clients).map(|_| Client { waits: None, last: None, at: net.now }).collect();

    while net.now < end {
        if matches!(network, Network::Faulty) && changes <= net.now {
            change(net);
            changes = net.now + Duration::from_millis(100 + net.draw(1500));
        }

        for (number, client) in all.iter_mut().enumerate() {
            if let Some(call) = answered(net, client) {
                done.push(call.clone());
                client.last = Some(call);
                client.at = net.now + Duration::from_millis(net.draw(pause + 1));
            }
            if client.waits.is_none() && client.at <= net.now {
                let request = next(net, number, client.last.as_ref());
                let call = Call { request: request.clone(), invoked: net.now.as_nanos(), answered: None };
                let id = net.request(number % net.nodes.len(), request);
                client.waits = Some((id, call));
            }
        }
        net.run(Duration::from_millis(1));
    }

    net.cut.clear();
    net.loss = 0;
    net.run(Duration::from_secs(6));
    done.extend(all.into_iter().filter_map(|client| client.waits).map(|(_, call)| call));
    done
}

/// Returns a client's pending call once it has a response or has timed out.
fn answered(net: &Net, client: &mut Client) -> Option<Call> {
    let (id, call) = client.waits.as_ref()?;
    let answer = net.replies.get(id).map(|(at, answer)| (at.as_nanos(), answer.clone()));
    let over = net.now - Time::from_nanos(call.invoked) > TIMEOUT;
    if answer.is_none() && !over {
        return None;
    }
    let (_, mut call) = client.waits.take()?;
    call.answered = answer;
    Some(call)
}
