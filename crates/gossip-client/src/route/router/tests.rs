use std::time::Duration;

use super::*;
use crate::error::Error;

/// A router and its time. Each step takes a millisecond.
struct Test {
    router: Router,
    now: Instant,
}

impl Test {
    fn new(endpoints: &str) -> Self {
        let now = Instant::now();
        Test { router: Router::new(now, &words(endpoints)), now }
    }

    /// A client of three nodes, whose leader `a` has committed a write.
    fn led_by_a() -> Self {
        let mut test = Test::new("a b c");
        test.observe("a", Outcome::Committed);
        test
    }

    fn wait(&mut self, millis: u64) -> Instant {
        self.now += Duration::from_millis(millis);
        self.now
    }

    fn observe(&mut self, address: &str, outcome: Outcome) {
        let sent = self.wait(1);
        self.observe_late(address, sent, outcome);
    }

    fn observe_late(&mut self, address: &str, sent: Instant, outcome: Outcome) {
        self.router.observe(self.now, address, sent, outcome);
    }

    fn redirect(&mut self, from: &str, leader: &str) {
        self.observe(from, redirect_to(leader));
    }

    /// The members get the ids 1, 2 and so on.
    fn list(&mut self, members: &str) {
        self.router.listed(self.now, (1..).zip(words(members)).collect());
    }

    fn answer_probe(&mut self, address: &str, node_id: u64) {
        self.router.probed(self.now, address, Probed::Member { node_id, own_address: None });
    }

    fn route(&mut self, is_retry: bool) -> String {
        let Route { address, forward } = self.router.route(self.now, is_retry);
        if forward { format!("through {address}") } else { address }
    }

    fn call(&mut self) -> String {
        self.route(false)
    }

    fn retry(&mut self) -> String {
        self.route(true)
    }

    fn outage(&self) -> Option<Outage> {
        self.router.outage(self.now)
    }

    fn actions(&mut self) -> Vec<Action> {
        std::iter::from_fn(|| self.router.next_action(self.now)).collect()
    }

    fn probes(&mut self) -> Vec<String> {
        let address = |action| if let Action::Probe(address) = action { Some(address) } else { None };
        self.actions().into_iter().filter_map(address).collect()
    }

    /// Waits for the next request for the members. Returns the milliseconds until then, and its addresses.
    fn next_members_request(&mut self) -> (u128, String) {
        let waited = self.router.deadline().expect("a request is planned") - self.now;
        self.now += waited;
        let Some(Action::FollowMembers(addresses)) = self.router.next_action(self.now) else { panic!("no request") };
        (waited.as_millis(), addresses.join(" "))
    }
}

fn words(text: &str) -> Vec<String> {
    text.split_whitespace().map(String::from).collect()
}

fn redirect_to(leader: &str) -> Outcome {
    Outcome::Redirected { leader: leader.into(), was_forwarded: false }
}

#[test]
fn each_error_has_an_outcome() {
    let outcome = |reason: &str, definite, leader: &str| {
        let metadata = [("leader-address".into(), leader.into())].into();
        Outcome::of(&Error { metadata, ..Error::own(reason, definite, "test") }, false)
    };
    assert_eq!(outcome("NOT_LEADER", true, "http://a:1"), redirect_to("a:1"));
    assert_eq!(outcome("STOPPING", true, "a:1"), redirect_to("a:1"));
    assert_eq!(outcome("NOT_LEADER", true, ""), Outcome::Unable);
    assert_eq!(outcome("LEADERSHIP_LOST", false, ""), Outcome::Unable);
    assert_eq!(outcome("TRANSPORT", false, ""), Outcome::Broken);
    assert_eq!(outcome("CLUSTER_MISMATCH", true, ""), Outcome::Unreachable);
    assert_eq!(outcome("OVERLOADED", true, ""), Outcome::Served);
    assert_eq!(outcome("LEASE_HELD", true, ""), Outcome::Served);
}

mod turns {
    use super::*;

    #[test]
    fn failures_at_one_address_move_the_calls_once() {
        let mut test = Test::new("a b c");
        assert_eq!(test.call(), "a");
        test.observe("a", Outcome::Unable);
        test.observe("a", Outcome::Unable);
        assert_eq!(test.retry(), "b");
    }

    #[test]
    fn endpoints_that_are_down_come_last() {
        let mut test = Test::new("a b c");
        test.observe("a", Outcome::Unreachable);
        test.observe("b", Outcome::Unable);
        test.observe("c", Outcome::Unable);
        assert_eq!(test.retry(), "b");

        test.observe("b", Outcome::Unreachable);
        test.observe("c", Outcome::Unreachable);
        assert_eq!(test.retry(), "a");
    }

    #[test]
    fn a_redirect_may_lead_beyond_the_endpoints() {
        let mut test = Test::new("a");
        test.redirect("a", "x");
        assert_eq!(test.retry(), "x");
        test.observe("x", Outcome::Unable);
        assert_eq!(test.retry(), "a");
    }

    #[test]
    fn a_node_that_names_itself_is_left() {
        let mut test = Test::led_by_a();
        test.redirect("a", "a");
        assert_eq!(test.retry(), "b");
    }

    #[test]
    fn a_learned_address_is_used_once_the_endpoints_have_failed_and_it_has_responded() {
        let mut test = Test::new("a b");
        test.list("a b x y");
        test.observe("a", Outcome::Unable);
        assert_eq!(test.probes(), [""; 0]);
        test.observe("b", Outcome::Unable);
        assert_eq!((test.retry(), test.probes()), ("a".into(), words("x y")));

        test.router.probed(test.now, "x", Probed::Anonymous);
        test.answer_probe("y", 4);
        test.observe("a", Outcome::Unable);
        assert_eq!(test.retry(), "y");
        test.observe("y", Outcome::Served);
        assert_eq!(test.call(), "y");

        test.observe("y", Outcome::Unable);
        assert_eq!(test.retry(), "b");
    }

    #[test]
    fn a_redirect_counts_as_a_failure_only_if_the_node_was_asked_to_forward() {
        for (was_forwarded, probes) in [(false, ""), (true, "x y")] {
            let mut test = Test::new("a");
            test.list("a x y");
            test.observe("a", Outcome::Redirected { leader: "z".into(), was_forwarded });
            assert_eq!(test.probes(), words(probes));
        }
    }

    #[test]
    fn a_member_gets_the_calls_of_an_endpoint_that_hangs() {
        let mut test = Test::new("a");
        test.list("a x");
        test.observe("a", Outcome::TimedOut);
        test.answer_probe("x", 2);
        assert_eq!(test.retry(), "x");
    }

    #[test]
    fn the_endpoint_of_a_removed_member_is_down() {
        let mut test = Test::new("a b");
        test.list("a b x");
        test.list("b");
        assert_eq!((test.call(), test.actions()), ("b".into(), vec![Action::Close("x".into())]));
    }

    #[test]
    fn redirects_add_a_limited_number_of_addresses() {
        let mut test = Test::new("a");
        (0..200).for_each(|number| test.redirect("a", &number.to_string()));
        assert_eq!((test.router.records.len(), test.retry()), (1 + MOST_LEARNED, "199".into()));
    }
}

mod outdated_news {
    use super::*;

    #[test]
    fn a_failure_before_the_last_commit_changes_nothing() {
        for failure in [Outcome::Unable, Outcome::TimedOut, Outcome::Broken, redirect_to("b")] {
            let mut test = Test::led_by_a();
            let earlier = test.wait(1);
            test.observe("a", Outcome::Committed);
            test.observe_late("a", earlier, failure);
            assert_eq!((test.retry(), test.outage()), ("a".into(), None));
        }
    }

    #[test]
    fn a_commit_after_a_failure_brings_the_calls_back() {
        let mut test = Test::led_by_a();
        test.observe("a", Outcome::Unable);
        test.observe("a", Outcome::Committed);
        assert_eq!(test.retry(), "a");
    }

    #[test]
    fn a_late_commit_brings_the_calls_back_only_if_that_node_still_leads() {
        for leader in ["a", "c"] {
            let mut test = Test::led_by_a();
            let earlier = test.wait(1);
            test.observe("a", Outcome::TimedOut);
            test.redirect("b", leader);
            test.observe_late("a", earlier, Outcome::Committed);
            assert_eq!(test.retry(), leader);
        }
    }

    #[test]
    fn a_late_read_moves_no_call() {
        let mut test = Test::new("a b");
        let earlier = test.wait(1);
        test.observe("a", Outcome::TimedOut);
        test.observe_late("a", earlier, Outcome::Served);
        assert_eq!(test.call(), "b");
    }

    #[test]
    fn a_slow_probe_does_not_count_against_a_node_that_serves() {
        let mut test = Test::led_by_a();
        test.router.probed(test.now, "a", Probed::NoResponse);
        assert_eq!(test.call(), "a");
    }
}

mod forwarding {
    use super::*;

    #[test]
    fn a_leader_that_is_down_is_probed_at_the_first_redirect_and_used_when_it_responds() {
        let mut test = Test::led_by_a();
        test.observe("a", Outcome::TimedOut);
        assert_eq!((test.retry(), test.probes()), ("b".into(), vec![]));

        test.redirect("b", "a");
        assert_eq!((test.retry(), test.probes()), ("through c".into(), words("a")));
        test.redirect("c", "a");
        assert_eq!(test.probes(), [""; 0]);

        test.answer_probe("a", 1);
        assert_eq!(test.retry(), "a");
    }

    #[test]
    fn each_follower_is_asked_to_forward() {
        let mut test = Test::led_by_a();
        test.observe("a", Outcome::Unreachable);
        test.redirect("b", "a");
        test.observe("c", Outcome::Unable);
        assert_eq!(test.retry(), "through b");
    }

    #[test]
    fn a_first_attempt_is_forwarded_only_by_the_node_that_has_just_named_the_leader() {
        let mut test = Test::new("a b");
        test.observe("a", Outcome::Unreachable);
        test.redirect("b", "a");
        assert_eq!(test.call(), "through b");
        test.wait(1_000);
        assert_eq!(test.call(), "b");
    }

    #[test]
    fn forwarded_calls_end_an_outage_unless_the_leader_is_expected_back() {
        let after_forwarded_call = |mut test: Test, down: &str| {
            words(down).iter().for_each(|address| test.observe(address, Outcome::TimedOut));
            test.redirect("b", "a");
            test.observe("b", Outcome::Served);
            test
        };
        assert_eq!(after_forwarded_call(Test::led_by_a(), "a").outage(), None, "only the leader's link has failed");
        assert_eq!(after_forwarded_call(Test::new("a b"), "a b").outage(), None, "the leader may be behind NAT");

        let mut test = after_forwarded_call(Test::led_by_a(), "a b");
        assert_eq!(test.outage(), Some(Outage::Suspected));
        test.answer_probe("a", 1);
        assert_eq!(test.outage(), None);

        let mut test = after_forwarded_call(Test::led_by_a(), "a b");
        test.wait(500);
        test.redirect("b", "a");
        test.observe("b", Outcome::Served);
        assert_eq!(test.outage(), None, "a repeated redirect does not extend the wait");
    }

    #[test]
    fn only_a_node_confirms_an_outage() {
        let mut test = Test::led_by_a();
        test.observe("a", Outcome::TimedOut);
        assert_eq!(test.outage(), Some(Outage::Suspected));
        test.observe("b", Outcome::Unable);
        assert_eq!(test.outage(), Some(Outage::Confirmed));
    }
}

mod proxies {
    use super::*;

    /// The proxy `pa` leads to the node `a`, and so on.
    fn with_proxies() -> Test {
        let mut test = Test::new("pa pb");
        test.list("a b c");
        assert_eq!(test.probes(), ["pa", "pb"]);
        test.answer_probe("pa", 1);
        test.answer_probe("pb", 2);
        assert_eq!(test.actions(), ["a", "b"].map(|address| Action::Close(address.into())));
        test
    }

    #[test]
    fn a_redirect_leads_to_the_leaders_proxy_if_it_has_one() {
        let mut test = with_proxies();
        test.redirect("pa", "b");
        assert_eq!(test.retry(), "pb");
        test.redirect("pb", "c");
        assert_eq!(test.retry(), "c");
    }

    #[test]
    fn the_first_redirect_is_forwarded_until_the_other_endpoints_are_identified() {
        let redirected = || {
            let mut test = Test::new("pa pb");
            test.redirect("pa", "b");
            assert_eq!((test.retry(), test.probes()), ("through pb".into(), words("pb")));
            test
        };

        let mut test = redirected();
        test.router.probed(test.now, "pb", Probed::Member { node_id: 2, own_address: Some("b".into()) });
        assert_eq!(test.retry(), "pb");

        let mut test = redirected();
        test.answer_probe("pb", 3);
        assert_eq!(test.retry(), "b");

        let mut test = redirected();
        test.wait(500);
        assert_eq!(test.retry(), "b");

        let mut test = redirected();
        test.observe("pb", Outcome::Served);
        test.wait(500);
        assert_eq!(test.call(), "pb");
    }

    #[test]
    fn the_own_address_is_not_used_after_its_proxy_has_failed() {
        let mut test = with_proxies();
        test.observe("pa", Outcome::Unreachable);
        test.redirect("pb", "a");
        assert_eq!(test.retry(), "through pb");

        test.observe("pb", Outcome::Unreachable);
        assert_eq!(test.probes(), ["pa", "c"]);
    }

    #[test]
    fn a_proxy_is_down_when_a_second_connection_breaks() {
        let mut test = with_proxies();
        let sent = test.wait(1);
        test.wait(1);
        (0..2).for_each(|_| test.observe_late("pa", sent, Outcome::Broken));
        test.redirect("pb", "a");
        assert_eq!(test.retry(), "pa");

        test.observe("pa", Outcome::Broken);
        test.redirect("pb", "a");
        assert_eq!(test.retry(), "through pb");
    }

    #[test]
    fn a_load_balancer_that_leads_to_another_node_is_identified_again() {
        let mut test = Test::new("balancer");
        test.list("a b");
        test.answer_probe("balancer", 1);
        test.actions();

        test.redirect("balancer", "a");
        assert_eq!(test.probes(), ["balancer", "b"]);
        test.answer_probe("balancer", 2);
        test.redirect("balancer", "a");
        assert_eq!(test.retry(), "a");
    }
}

mod probes {
    use super::*;

    /// Repeats a failure ten times a second, and returns the tenths at which the action is asked for.
    fn tenths_with(test: &mut Test, address: &str, failure: &Outcome, action: &Action) -> Vec<u32> {
        let has_action = |_: &u32| {
            test.observe(address, failure.clone());
            let actions = test.actions();
            test.wait(99);
            actions.contains(action)
        };
        (0..120).filter(has_action).collect()
    }

    #[test]
    fn only_failures_cause_probes_and_these_back_off() {
        let mut test = Test::led_by_a();
        test.observe("c", Outcome::Unreachable);
        let probe = Action::Probe("c".into());
        assert_eq!(tenths_with(&mut test, "a", &Outcome::Committed, &probe), [0; 0]);
        assert_eq!(tenths_with(&mut test, "a", &Outcome::Unable, &probe)[..6], [0, 2, 6, 14, 24, 34]);
    }

    #[test]
    fn new_connections_wait_for_an_election_and_back_off() {
        let mut test = Test::led_by_a();
        for _ in 0..2 {
            let tenths = tenths_with(&mut test, "a", &Outcome::Unable, &Action::Reconnect("a".into()));
            assert_eq!(tenths, [5, 7, 11, 19, 35, 67, 107]);
            test.wait(4_000);
        }
    }

    #[test]
    fn a_first_handshake_is_repeated_only_if_there_is_no_other_endpoint() {
        for (endpoints, actions) in [("a", vec![Action::Reconnect("a".into())]), ("a b", vec![])] {
            let mut test = Test::new(endpoints);
            test.observe("a", Outcome::TimedOut);
            assert_eq!(test.actions(), actions);
        }
    }

    #[test]
    fn a_late_probe_causes_a_new_connection_to_a_learned_address() {
        let mut test = Test::new("a");
        test.list("x");
        test.observe("a", Outcome::Unreachable);
        test.wait(500);
        test.actions();
        test.observe("a", Outcome::Unreachable);
        assert_eq!(test.actions(), [Action::Probe("x".into()), Action::Reconnect("x".into())]);
    }

    #[test]
    fn the_client_leaves_its_cluster_only_if_no_node_responds_for_five_seconds() {
        let other: gossip_proto::identity::ClusterIdentity = "b-2".parse().unwrap();
        for responds in [false, true] {
            let mut test = Test::new("a");
            test.list("a x");
            test.router.start_search(test.now);
            assert_eq!(test.probes(), ["a", "x"]);
            test.router.probed(test.now, "a", Probed::OtherCluster(other.clone()));

            test.wait(4_999);
            assert_eq!(test.probes(), ["a", "x"]);
            if responds {
                test.answer_probe("x", 2);
            }
            test.wait(1);
            assert_eq!(test.actions().contains(&Action::LeaveCluster(vec![other.clone()])), !responds);
        }
    }
}

mod members {
    use super::*;

    #[test]
    fn a_call_without_a_response_starts_the_request_after_a_second() {
        let mut test = Test::new("a b");
        assert_eq!(test.router.deadline(), None);
        test.call();
        assert_eq!(test.next_members_request(), (1_000, "a b".into()));
        test.call();
        assert_eq!(test.router.deadline(), None);
    }

    #[test]
    fn a_change_of_node_does_not_postpone_the_request() {
        let mut test = Test::new("a b");
        test.call();
        test.wait(799);
        test.observe("a", Outcome::Unable);
        test.retry();
        assert_eq!(test.next_members_request(), (200, "b a".into()));
    }

    #[test]
    fn the_request_is_repeated_where_a_redirect_has_led() {
        let mut test = Test::new("a");
        test.redirect("a", "x");
        test.retry();
        test.next_members_request();
        test.router.members_failed(test.now);
        assert_eq!(test.next_members_request(), (1_000, "x a".into()));
    }

    #[test]
    fn failed_requests_back_off_until_an_outage_ends() {
        let mut test = Test::led_by_a();
        test.call();
        let pauses = [(); 8].map(|()| {
            let (pause, _) = test.next_members_request();
            test.router.members_failed(test.now);
            test.observe("a", Outcome::Committed);
            pause.div_ceil(1_000)
        });
        assert_eq!(pauses, [1, 1, 2, 4, 8, 16, 30, 30]);

        test.observe("a", Outcome::Unable);
        test.observe("a", Outcome::Committed);
        assert_eq!(test.next_members_request().0, 1_000);
    }

    #[test]
    fn the_request_moves_to_a_new_connection() {
        let mut test = Test::led_by_a();
        test.call();
        test.next_members_request();
        test.router.reconnected(test.now, "a", false);
        assert_eq!(test.next_members_request(), (1_000, "a b c".into()));
    }
}

#[test]
fn a_dead_connection_also_replaces_one_that_only_pinned_calls_have_used() {
    let mut test = Test::led_by_a();
    test.router.served_pinned("b");
    test.router.reconnected(test.now, "a", true);
    assert_eq!(test.actions(), [Action::Reconnect("b".into())]);
    assert_eq!(test.call(), "a");
}
