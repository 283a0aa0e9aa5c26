use super::*;
use crate::consensus::contacts::Contacts;
use crate::consensus::ids::Ticket;

const TICK: u64 = 20;

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Node 1 of three, with a view that the test controls.
struct Node {
    policy: Leadership,
    contacts: Contacts,
    view: View<'static>,
}

impl Node {
    fn new(leader: Option<NodeId>) -> Self {
        let settings = Settings {
            election_timeout: ms(200),
            heartbeat_interval: ms(40),
            replaces_slow_leader: true,
            compares_with_peers: true,
            adapts_timeout: true,
        };
        let now = Time::ZERO;
        let view = View {
            now,
            id: 1,
            voters: &[1, 2, 3],
            contacts: const { &Contacts::NONE },
            term: 1,
            leader,
            log_end: (1, 5),
            persisted: 5,
            committed: 5,
            transferee: None,
            holds_entries: false,
        };
        let mut node = Node { policy: Leadership::new(settings, 1, now), contacts: Contacts::NONE, view };
        node.observe(Observation::Tick);
        node.wait(10_000);
        node
    }

    fn observe(&mut self, observation: Observation) -> Option<Action> {
        if let Some(peer) = observation.measured_peer() {
            self.contacts.get_mut(peer).measurement = self.view.now;
        }
        self.policy.observe(&View { contacts: &self.contacts, ..self.view }, observation)
    }

    fn wait(&mut self, millis: u64) {
        self.view.now = self.view.now + ms(millis);
    }

    fn ago(&self, millis: u64) -> Time {
        Time::from_millis(self.view.now.as_millis() - millis)
    }

    fn pong(&self, round_trip: u64) -> Pong {
        let View { term, log_end, .. } = self.view;
        Pong { sent: self.ago(round_trip), term, log_end, is_writing: false, sync: ms(1), wants_change: true }
    }

    /// Follows node 3 for a second, at this round trip, while node 2 responds to pings.
    fn follow(&mut self, round_trip: u64, pong: impl Fn(&Node) -> Pong) -> Option<Action> {
        (0..1_000 / TICK).find_map(|_| {
            self.wait(TICK);
            self.observe(Observation::Heartbeat { from: 3, echo: Some(self.ago(round_trip)), delay: Delay::default() });
            self.observe(Observation::Tick)?;
            self.observe(Observation::Pong { from: 2, pong: pong(self) })
        })
    }

    /// Commits an entry that takes this long here and on both followers.
    fn commit(&mut self, here: u64, elsewhere: u64) -> Option<Action> {
        for from in [2, 3] {
            self.observe(Observation::HeartbeatResponse { from, echo: None });
        }
        self.view.log_end.1 += 1;
        let index = self.view.log_end.1;
        self.observe(Observation::Progress);
        (1..=here.max(elsewhere)).find_map(|elapsed| {
            self.wait(1);
            if elapsed == here {
                self.view.persisted = index;
            }
            if elapsed == elsewhere {
                self.view.committed = index;
                self.observe(Observation::Acknowledged { from: 2, index });
                self.observe(Observation::Acknowledged { from: 3, index });
            }
            self.observe(Observation::Progress)
        })
    }

    fn counted_ticks(&mut self) -> usize {
        self.observe(Observation::Tick);
        (0..100).filter(|_| self.policy.counts_tick()).count()
    }
}

#[test]
fn a_follower_takes_over_only_with_a_majority_that_agrees_and_is_clearly_faster() {
    let follower = || Node::new(Some(3));
    assert_eq!(follower().follow(900, |node| node.pong(1)), Some(Action::TakeOver(Cause::SlowLinks)));
    assert_eq!(follower().follow(500, |node| node.pong(1)), None, "the leader is not slow");
    assert_eq!(follower().follow(900, |node| node.pong(400)), None, "the other link is slow too");
    assert_eq!(follower().follow(900, |node| Pong { sync: ms(400), ..node.pong(1) }), None);
    assert_eq!(follower().follow(900, |node| Pong { wants_change: false, ..node.pong(1) }), None);
    assert_eq!(follower().follow(900, |node| Pong { log_end: (1, 6), ..node.pong(1) }), None);
    assert_eq!(follower().follow(900, |node| Pong { term: 2, ..node.pong(1) }), None);
    assert_eq!(follower().follow(900, |node| Pong { sync: Duration::MAX, ..node.pong(1) }), None);

    let mut hung = follower();
    hung.observe(Observation::WriteStarted(Ticket(1)));
    hung.wait(500);
    assert_eq!(hung.follow(900, |node| node.pong(1)), None, "its own disk is slow");
}

#[test]
fn a_slow_sync_that_has_ended_delays_a_takeover_only_briefly() {
    let mut node = Node::new(Some(3));
    node.observe(Observation::WriteStarted(Ticket(1)));
    node.wait(2_000);
    node.observe(Observation::WriteFinished(Ticket(1)));
    assert_eq!(node.follow(4_000, |node| node.pong(1)), None);
    node.wait(500);
    assert_eq!(node.follow(4_000, |node| node.pong(1)), Some(Action::TakeOver(Cause::SlowLinks)));
}

#[test]
fn an_echo_from_before_the_election_is_not_a_round_trip() {
    let mut node = Node::new(Some(2));
    node.view.leader = Some(3);
    assert_eq!(node.follow(5_000, |node| node.pong(1)), None);
}

#[test]
fn a_leader_hands_over_if_it_is_clearly_slower_on_average() {
    let outcome = |entries: &[(u64, u64)]| {
        let mut node = Node::new(Some(1));
        entries.iter().cycle().take(100).find_map(|&(here, elsewhere)| node.commit(here, elsewhere))
    };
    let handover = Some(Action::HandOver(Cause::SlowDisk));
    assert_eq!(outcome(&[(100, 2)]), handover);
    assert_eq!(outcome(&[(400, 2), (1, 2), (1, 2)]), handover);
    assert_eq!(outcome(&[(20, 2)]), None);
    assert_eq!(outcome(&[(500, 250)]), None);
    assert_eq!(outcome(&[(400, 2), (1, 400)]), None);
}

#[test]
fn the_time_for_sending_an_entry_is_no_delay_while_the_connection_works() {
    let mut node = Node::new(Some(1));
    node.view.log_end.1 = 6;
    node.view.persisted = 6;
    node.observe(Observation::Progress);
    node.observe(Observation::Backlog { peer: 2, bytes: 256 << 10 });
    node.wait(5_000);
    node.observe(Observation::HeartbeatResponse { from: 2, echo: Some(node.ago(1)) });
    node.observe(Observation::Tick);
    assert_eq!(node.policy.delay(), Delay { time: ms(1_000), cause: Cause::SlowReplication });
    node.observe(Observation::Disconnected(2));
    node.observe(Observation::Tick);
    assert_eq!(node.policy.delay().time, ms(5_000));
}

#[test]
fn the_timeout_follows_the_round_trip_to_a_majority() {
    let mut node = Node::new(None);
    node.observe(Observation::Pong { from: 2, pong: node.pong(1_000) });
    assert_eq!(node.counted_ticks(), 10);
    node.observe(Observation::Pong { from: 3, pong: node.pong(1) });
    assert_eq!(node.counted_ticks(), 100);
}

#[test]
fn a_measurement_lasts_as_long_as_the_timeout_that_it_sets() {
    let mut node = Node::new(None);
    node.observe(Observation::Pong { from: 2, pong: node.pong(500) });
    node.wait(1_000);
    assert_eq!(node.counted_ticks(), 20, "the votes may still be on their way");
    node.wait(300);
    assert_eq!(node.counted_ticks(), 100);
}

#[test]
fn a_leader_notices_silence_soon_after_a_pause() {
    let mut node = Node::new(Some(1));
    node.observe(Observation::HeartbeatResponse { from: 2, echo: Some(node.ago(4_000)) });
    node.wait(1_300);
    assert_eq!(node.counted_ticks(), 100);
}

#[test]
fn a_deposed_leader_lets_the_others_take_over_first() {
    let [usual, deposed] = [Observation::Progress, Observation::ForcedElection].map(|before| {
        let mut node = Node::new(Some(1));
        node.observe(before);
        node.view.term += 1;
        node.view.leader = Some(3);
        node.observe(Observation::Progress);
        node.wait(1_000);
        assert_eq!(node.follow(900, |node| node.pong(1)), Some(Action::TakeOver(Cause::SlowLinks)));
        node.view.now
    });
    assert!(deposed - usual >= ms(3 * 40), "each other voter gets its turn");
}

#[test]
fn without_measurements_the_timeout_grows_with_each_failed_term_until_a_commit() {
    let mut node = Node::new(None);
    for (term, ticks) in [(2, 100), (3, 50), (4, 25), (400, 4)] {
        node.view.term = term;
        assert_eq!(node.counted_ticks(), ticks, "term {term}");
    }
    node.view.committed += 1;
    assert_eq!(node.counted_ticks(), 100);
}

#[test]
fn an_election_waits_for_the_syncs_of_a_majority() {
    let mut node = Node::new(None);
    node.observe(Observation::WriteStarted(Ticket(1)));
    assert_eq!(node.counted_ticks(), 0);
    node.observe(Observation::WriteFinished(Ticket(1)));
    node.observe(Observation::Pong { from: 2, pong: Pong { is_writing: true, ..node.pong(1) } });
    assert_eq!(node.counted_ticks(), 0);
    node.observe(Observation::Pong { from: 3, pong: node.pong(1) });
    assert_eq!(node.counted_ticks(), 100);
}

#[test]
fn a_delay_is_the_cause_only_of_a_forced_election() {
    for (before, cause) in [(Observation::Progress, Cause::Election), (Observation::ForcedElection, Cause::SlowLinks)] {
        let mut node = Node::new(Some(3));
        node.follow(900, |node| node.pong(1));
        node.observe(before);
        node.view.term += 1;
        node.observe(Observation::Progress);
        assert_eq!(node.policy.cause(), cause);
    }
}

#[test]
fn each_loss_of_a_leader_has_a_cause() {
    let transfer = Observation::Transfer(Cause::SlowDisk);
    for (leader, before, pause, term, cause) in [
        (1, Observation::Tick, 0, 1, Cause::NoMajority),
        (3, Observation::Tick, 0, 1, Cause::SilentLeader),
        (1, transfer, 0, 2, Cause::SlowDisk),
        (1, transfer, 5_000, 2, Cause::Election),
    ] {
        let mut node = Node::new(Some(leader));
        assert_eq!(node.policy.cause(), Cause::Start);
        node.observe(before);
        node.wait(pause);
        node.view.leader = None;
        node.view.term = term;
        node.observe(Observation::Progress);
        assert_eq!(node.policy.cause(), cause);
    }
    assert!(Cause::ALL.iter().enumerate().all(|(position, cause)| *cause as usize == position));
}
