use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tonic::service::Routes;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;

use super::*;

fn pool(endpoints: &[&str]) -> Result<Pool, Error> {
    Pool::new(endpoints.iter().map(ToString::to_string).collect(), Duration::from_secs(1), Dialer::default())
}

fn away(address: &str) -> Direction {
    Direction::Away(address.into())
}

fn to(leader: &str, from: &str) -> Direction {
    Direction::To { leader: leader.into(), from: from.into() }
}

#[test]
fn the_pool_keeps_a_node_follows_hints_and_rotates_after_failures() {
    let pool = pool(&["a:1", "http://b:2/", "c:3"]).unwrap();
    let ask = |direction| pool.choose(direction).address;
    assert_eq!(ask(Direction::Stay), "a:1");
    assert_eq!(ask(away("a:1")), "b:2");
    assert_eq!(ask(away("a:1")), "b:2", "another call already switched addresses");
    assert_eq!(ask(to("c:3", "b:2")), "c:3");
    assert_eq!(ask(away("c:3")), "a:1");
    assert_eq!(ask(to("d:4", "a:1")), "d:4", "the leader need not be a configured endpoint");
    assert_eq!(ask(away("d:4")), "b:2", "must not return to the node that sent the hint");
    assert_eq!(ask(Direction::Stay), "b:2");
}

#[tokio::test(start_paused = true)]
async fn an_unreachable_leader_is_tried_through_the_other_endpoints() {
    let pool = pool(&["a:1", "b:2", "c:3"]).unwrap();
    pool.is_silent("internal:1");
    let mut asked = Vec::new();
    for hint in 0..3 {
        let from = pool.choose(Direction::Stay).address;
        let Choice { address, forward, look_at } = pool.choose(to("internal:1", &from));
        assert!(forward);
        assert_eq!(look_at.is_empty(), hint > 0, "only the first hint causes a probe at once");
        asked.push(address);
    }
    assert_eq!(asked, ["b:2", "c:3", "a:1"]);

    tokio::time::advance(2 * FIRST_PAUSE).await;
    assert_eq!(pool.choose(to("internal:1", "a:1")).look_at, ["internal:1"]);
    assert!(pool.choose(to("internal:1", "b:2")).look_at.is_empty(), "only one probe at a time");
    pool.answers("internal:1");
    assert_eq!(pool.choose(Direction::Stay).address, "internal:1");
    let choice = pool.choose(to("internal:1", "c:3"));
    assert_eq!((&choice.address[..], choice.forward), ("internal:1", false));
}

#[test]
fn unresponsive_endpoints_are_tried_last() {
    let pool = pool(&["a:1", "b:2", "c:3"]).unwrap();
    pool.is_silent("a:1");
    assert_eq!(pool.choose(Direction::Stay).address, "b:2", "a new call skips unresponsive nodes");
    assert_eq!(pool.choose(away("b:2")).address, "c:3");
    assert_eq!(pool.choose(away("c:3")).address, "b:2");
    pool.is_silent("b:2");
    pool.is_silent("c:3");
    assert_eq!(pool.choose(away("b:2")).address, "a:1", "if none responds, all are tried in turn");
}

#[tokio::test(start_paused = true)]
async fn the_own_address_of_a_node_behind_an_endpoint_is_not_used() {
    let [proxy, behind, other] = ["proxy:1", "a:1", "b:1"].map(String::from);
    let pool = Pool::new(vec![proxy.clone()], Duration::from_secs(1), Dialer::default()).unwrap();
    pool.learn(&proxy, vec![behind.clone(), other.clone()]);
    pool.note_route(&proxy, behind);

    pool.is_silent(&proxy);
    pool.choose(Direction::Stay);
    assert_eq!(pool.unconfirmed(), std::slice::from_ref(&other));
    assert_eq!(pool.known_addresses(), [other, proxy]);
}

#[tokio::test(start_paused = true)]
async fn a_learned_address_is_used_only_after_the_endpoints_and_once_it_has_answered_for_this_cluster() {
    let pool = pool(&["a:1", "b:2"]).unwrap();
    let [endpoint, member, foreign] = ["a:1", "member:1", "foreign:1"].map(String::from);
    pool.learn(&endpoint, vec![endpoint.clone(), member.clone(), foreign.clone()]);
    let fail = |address| (pool.choose(away(address)).address, pool.unconfirmed());
    assert_eq!(fail("a:1"), ("b:2".into(), vec![]));
    assert_eq!(fail("b:2"), ("a:1".into(), vec![]));
    assert_eq!(fail("a:1"), ("b:2".into(), vec![member.clone(), foreign.clone()]));

    assert_eq!(fail("b:2").0, "a:1");
    pool.confirm(&member);
    assert_eq!(fail("a:1").0, member);

    pool.note_served(&pool.connection(&member).unwrap(), false, || async {});
    assert_eq!(fail("member:1").0, "b:2", "the endpoints come first again");
    assert_eq!(fail("b:2").0, "a:1");
}

#[tokio::test(start_paused = true)]
async fn new_connections_wait_for_an_election_and_back_off() {
    let tolerance = Duration::from_millis(500);
    let mut failing = Failing::new(tolerance);
    for _ in 0..2 {
        let mut due = Vec::new();
        for tenth in 0..150 {
            due.extend(failing.is_due(tolerance).then_some(tenth));
            tokio::time::advance(Duration::from_millis(100)).await;
        }
        assert_eq!(due, [5, 7, 11, 19, 35, 67, 107, 147]);
        tokio::time::advance(Failing::LONGEST_PAUSE).await;
    }
}

#[test]
fn one_string_may_list_several_endpoints() {
    assert_eq!(pool(&["a:1, http://b:2/,", "[::1]:3"]).unwrap().endpoints(), ["a:1", "b:2", "[::1]:3"]);
}

#[test]
fn errors_name_the_invalid_endpoint() {
    for (endpoints, part) in [
        (&[][..], "at least one"),
        (&["a:1", "b"][..], "`b`"),
        (&["not a host:1"][..], "not a"),
        (&["::1:7001"][..], "[::1]:7001"),
        (&["n1=a:1"][..], "host:port"),
        (&["a:0"][..], "host:port"),
    ] {
        let error = pool(endpoints).unwrap_err();
        assert_eq!(error.reason, "INVALID_ARGUMENT");
        assert!(error.definite && error.message.contains(part), "{error}");
    }
}

#[test]
fn every_follower_is_asked_to_forward_while_the_leader_is_unreachable() {
    let pool = pool(&["leader:1", "follower:2", "isolated:3"]).unwrap();
    let ask = |direction| {
        let choice = pool.choose(direction);
        (choice.address, choice.forward)
    };
    pool.is_silent("leader:1");

    assert_eq!(ask(away("leader:1")), ("follower:2".into(), false));
    assert_eq!(ask(to("leader:1", "follower:2")), ("isolated:3".into(), true));
    assert_eq!(ask(away("isolated:3")), ("follower:2".into(), true));

    pool.answers("leader:1");
    assert_eq!(ask(away("follower:2")), ("leader:1".into(), false));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_just_named_an_unreachable_leader_is_asked_to_forward_at_once() {
    let pool = pool(&["leader:1", "follower:2"]).unwrap();
    pool.is_silent("leader:1");
    assert!(!pool.choose(Direction::Stay).forward);

    pool.choose(to("leader:1", "follower:2"));
    assert!(pool.choose(Direction::Stay).forward);

    tokio::time::advance(LONGEST_PAUSE).await;
    assert!(!pool.choose(Direction::Stay).forward, "that node may lead by now");
}

#[tokio::test(start_paused = true)]
async fn the_leader_is_expected_back_only_briefly_and_after_an_outage_of_the_own_link() {
    let after_hint = |has_responded: bool, silent: &[&str]| {
        let pool = pool(&["leader:1", "follower:2"]).unwrap();
        let connection = pool.connection("leader:1").unwrap();
        if has_responded {
            connection.note_outcome(&Ok(()));
        }
        silent.iter().for_each(|address| pool.is_silent(address));
        pool.choose(to("leader:1", "follower:2"));
        pool
    };
    assert!(!after_hint(true, &["leader:1"]).expects_leader(), "only the route to the leader has failed");
    assert!(!after_hint(false, &["leader:1", "follower:2"]).expects_leader(), "the leader may be behind NAT");

    let pool = after_hint(true, &["leader:1", "follower:2"]);
    assert!(pool.expects_leader());
    pool.answers("leader:1");
    assert!(!pool.expects_leader());

    let pool = after_hint(true, &["leader:1", "follower:2"]);
    tokio::time::advance(PROBE_TIME).await;
    pool.choose(to("leader:1", "follower:2"));
    assert!(!pool.expects_leader(), "a repeated hint must not extend the wait");
}

/// Starts a server behind a firewall. The connections that are open at a `reset` stay silent afterwards.
async fn server_behind_firewall(reset: Arc<Notify>) -> String {
    let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server_address = server.local_addr().unwrap();
    tokio::spawn(Server::builder().add_routes(Routes::default()).serve_with_incoming(TcpIncoming::from(server)));

    let firewall = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = firewall.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((mut outside, _)) = firewall.accept().await {
            let mut inside = TcpStream::connect(server_address).await.unwrap();
            let reset = Arc::clone(&reset);
            tokio::spawn(async move {
                tokio::select! {
                    biased;
                    () = reset.notified() => std::future::pending().await,
                    _ = copy_bidirectional(&mut outside, &mut inside) => {}
                }
            });
        }
    });
    address
}

#[tokio::test]
async fn a_node_that_serves_a_call_is_no_longer_avoided() {
    let pool = pool(&["a:1", "b:1"]).unwrap();
    pool.is_silent("a:1");
    pool.note_served(&pool.connection("a:1").unwrap(), false, || async {});
    assert_eq!(pool.choose(Direction::Stay).address, "a:1");
}

#[tokio::test]
async fn calls_return_to_a_node_only_if_its_late_response_shows_that_it_leads() {
    let pool = pool(&["a:1", "b:1"]).unwrap();
    let slow = pool.connection("a:1").unwrap();
    pool.choose(Direction::Away("a:1".into()));

    pool.note_served(&slow, false, || async {});
    assert_eq!(pool.choose(Direction::Stay).address, "b:1");
    pool.note_served(&slow, true, || async {});
    assert_eq!(pool.choose(Direction::Stay).address, "a:1");
}

#[tokio::test]
async fn the_end_of_an_outage_restarts_only_a_follower_that_has_lost_its_node() {
    let pool = pool(&["a:1"]).unwrap();
    let connection = pool.connection("a:1").unwrap();
    let starts_follower = || {
        let mut has_started = false;
        pool.note_served(&connection, false, || {
            has_started = true;
            async {}
        });
        has_started
    };
    let fail = || pool.choose(Direction::Away("a:1".into()));
    assert!(starts_follower());

    fail();
    assert!(!starts_follower());
    pool.start_follower_search();
    assert!(!starts_follower(), "a node may serve calls, and never list its members");
    fail();
    assert!(starts_follower());
}

#[tokio::test(start_paused = true)]
async fn a_change_of_node_does_not_postpone_the_follower() {
    let pool = pool(&["a:1", "b:1"]).unwrap();
    let zero = Instant::now();
    let starts = Arc::new(Mutex::new(Vec::new()));
    for address in ["a:1", "b:1"].into_iter().cycle().take(6) {
        let starts = Arc::clone(&starts);
        let follow = || async move { starts.lock().unwrap().push((zero.elapsed().as_millis(), address)) };
        pool.note_served(&pool.connection(address).unwrap(), false, follow);
        sleep(Duration::from_millis(400)).await;
    }
    assert_eq!(*starts.lock().unwrap(), [(1_000, "a:1"), (2_200, "b:1")]);
}

#[tokio::test]
async fn one_dead_connection_makes_the_pool_replace_the_others() {
    let reset = Arc::new(Notify::new());
    let first = server_behind_firewall(Arc::clone(&reset)).await;
    let second = server_behind_firewall(Arc::clone(&reset)).await;
    let pool = Arc::new(pool(&[&first, &second]).unwrap());
    let used = pool.connection(&first).unwrap();
    let idle = pool.connection(&second).unwrap();
    assert!(used.probe().await && idle.probe().await);

    reset.notify_waiters();
    pool.reconnect(&used, Duration::ZERO);

    let replaced = async {
        while Arc::ptr_eq(&pool.connection(&second).unwrap(), &idle) {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(Duration::from_secs(20), replaced).await.expect("the idle connection is replaced");
    assert!(pool.connection(&first).unwrap().probe().await);
    assert!(pool.connection(&second).unwrap().probe().await);
}
