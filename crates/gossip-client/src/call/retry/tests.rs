use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::{Ready, ready};
use std::pin::Pin;

use super::policy::FIRST_PAUSE;
use super::*;
use crate::call::flow::{Class, Flow, Group};
use crate::call::overdue::MOST_OVERDUE;
use crate::error::TRANSPORT;
use crate::transport::last_commit::LastCommit;

const POLICY: Policy<'static> = Policy {
    ticket: None,
    needs_level: false,
    extra: &ExtraRetries::NONE,
    kind: Kind::Mutation,
    call_timeout: Duration::from_secs(5),
    attempt_timeout: Duration::from_secs(1),
    wait: Duration::ZERO,
    retries: u32::MAX,
};

fn refusal(reason: &str, definite: bool) -> Error {
    Error::own(reason, definite, "test")
}

fn hint(leader: &str) -> Error {
    Error { metadata: [("leader-address".into(), leader.into())].into(), ..refusal("NOT_LEADER", true) }
}

fn failed<T>(error: Error) -> Failed<Ready<Result<T, Error>>> {
    Failed { error, outage: Some(Outage::Suspected), late: None }
}

/// Runs the retry loop against scripted outcomes. Returns the result and whether each attempt was a retry.
async fn run(policy: Policy<'_>, script: Vec<Result<u32, Error>>) -> (Result<u32, Error>, Vec<bool>) {
    let script = RefCell::new(VecDeque::from(script));
    let retries = RefCell::new(Vec::new());
    let result = with_retries(policy, |attempt| {
        retries.borrow_mut().push(attempt.is_retry);
        let outcome = script.borrow_mut().pop_front().expect("more attempts than scripted outcomes");
        ready(outcome.map_err(failed))
    })
    .await;
    assert!(script.borrow().is_empty(), "some scripted outcomes were not used");
    (result, retries.into_inner())
}

const NEVER: u64 = 1 << 30;

type Response = Pin<Box<dyn Future<Output = Result<u32, Error>>>>;

/// An attempt whose outcome arrives after `delay`. It is overdue after `time`.
#[expect(clippy::result_large_err, reason = "it has the signature of `Client::attempt`")]
async fn respond(
    last_commit: &LastCommit,
    time: Duration,
    delay: Duration,
    outcome: Result<u32, Error>,
) -> Result<u32, Failed<Response>> {
    let sent = Instant::now();
    let commits = last_commit.clone();
    let mut response: Response = Box::pin(async move {
        sleep(delay).await;
        commits.record(sent);
        outcome
    });
    match tokio::time::timeout(time, &mut response).await {
        Ok(outcome) => outcome.map_err(|error| Failed { error, outage: Some(Outage::Suspected), late: None }),
        Err(_) => {
            let probe_failure = if delay == Duration::from_millis(NEVER) { time } else { Duration::MAX };
            let silence = Box::pin(async move { sleep(probe_failure).await });
            let late = Some(Late { response, last_commit: last_commit.clone(), silence });
            Err(Failed { error: refusal(DEADLINE, false), outage: Some(Outage::Suspected), late })
        }
    }
}

/// Runs the retry loop against responses that take this many milliseconds. The last one repeats. Returns the
/// result, the call's duration in tenths of a second, and the attempts.
async fn run_timed(
    policy: Policy<'_>,
    script: &[(u64, Result<u32, Error>)],
) -> (Result<u32, Error>, u128, Vec<Attempt>) {
    let begun = Instant::now();
    let mut attempts = Vec::new();
    let result = with_retries(policy, |attempt| {
        let (millis, outcome) = script[attempts.len().min(script.len() - 1)].clone();
        let time = attempt.time;
        attempts.push(attempt);
        async move { respond(&LastCommit::default(), time, Duration::from_millis(millis), outcome).await }
    })
    .await;
    (result, begun.elapsed().as_millis() / 100, attempts)
}

#[tokio::test(start_paused = true)]
async fn a_slow_commit_gets_its_response_as_soon_as_it_arrives() {
    let policy = Policy { call_timeout: Duration::from_secs(20), ..POLICY };
    for millis in [1_005, 1_200, 4_400, 19_900] {
        let (result, tenths, _) = run_timed(policy, &[(millis, Ok(7))]).await;
        assert_eq!((result, tenths), (Ok(7), u128::from(millis / 100)));
    }
    let (result, tenths, _) = run_timed(policy, &[(NEVER, Ok(1)), (1_500, Ok(2))]).await;
    assert_eq!((result, tenths), (Ok(2), 25), "a paused node, and then a slow one");
}

#[tokio::test(start_paused = true)]
async fn an_overdue_attempt_does_not_delay_the_failover_or_the_deadline() {
    let (result, tenths, attempts) = run_timed(POLICY, &[(NEVER, Ok(1)), (0, Ok(2))]).await;
    assert_eq!((result, tenths, attempts.len()), (Ok(2), 10, 2));
    let (result, tenths, _) = run_timed(POLICY, &[(NEVER, Ok(1))]).await;
    assert_eq!((result, tenths), (Err(refusal(DEADLINE, false)), 50));
    let (result, tenths, attempts) = run_timed(Policy { retries: 0, ..POLICY }, &[(1_200, Ok(1))]).await;
    assert_eq!((result, tenths, attempts[0].limit), (Err(refusal(DEADLINE, false)), 10, POLICY.attempt_timeout));
}

#[tokio::test(start_paused = true)]
async fn a_slow_rejection_is_definite_only_if_every_attempt_was_rejected() {
    let held = |definite| Err(refusal("LEASE_HELD", definite));
    assert_eq!(run_timed(POLICY, &[(1_200, held(true))]).await.0, held(true));
    assert_eq!(run_timed(POLICY, &[(1_200, held(true)), (1_400, Ok(2))]).await.0, Ok(2));
    assert_eq!(run_timed(POLICY, &[(1_200, held(true)), (NEVER, Ok(2))]).await.0, held(false));
    let (result, tenths, _) = run_timed(POLICY, &[(NEVER, Ok(1)), (0, held(true))]).await;
    assert_eq!((result, tenths), (held(false), 11), "a paused node hardly delays the rejection");
    let lost = [(1_100, Err(refusal("LEADERSHIP_LOST", false))), (500, held(true))];
    assert_eq!(run_timed(POLICY, &lost).await.0, held(false));
}

#[tokio::test(start_paused = true)]
async fn an_attempt_beyond_the_limit_is_cancelled_and_stays_indefinite() {
    let held = |definite| Err(refusal("LEASE_HELD", definite));
    let mut script = vec![(6_000, held(true)); MOST_OVERDUE];
    script.extend([(1_100, Ok(1)), (0, Err(refusal("NOT_LEADER", true)))]);
    let (result, ..) = run_timed(Policy { call_timeout: Duration::from_secs(60), ..POLICY }, &script).await;
    assert_eq!(result, held(false));
}

#[tokio::test(start_paused = true)]
async fn a_retry_queues_only_for_the_rest_of_the_wait() {
    let policy = Policy { wait: Duration::from_secs(12), ..POLICY };
    let script = [(11_000, Err(hint("b:1"))), (1_500, Err(hint("a:1"))), (0, Ok(1))];
    let (_, _, attempts) = run_timed(policy, &script).await;
    let times: Vec<_> = attempts.iter().map(|attempt| (attempt.wait.as_millis(), attempt.time.as_millis())).collect();
    assert_eq!(times, [(12_000, 13_000), (1_000, 2_000), (0, 1_000)]);
}

#[tokio::test(start_paused = true)]
async fn a_call_that_never_gets_a_slot_fails_definitely_at_its_deadline() {
    let flow = crate::call::flow::Flow::default();
    let enter = |_| flow.enter(Group::new(Class::Request, ""), Duration::ZERO);
    let tickets: Vec<_> = (0..5_000).map(enter).collect();

    let (result, tenths, attempts) = run_timed(Policy { ticket: Some(&tickets[4_999]), ..POLICY }, &[]).await;
    assert!(result.is_err_and(|error| error.definite && error.reason == DEADLINE));
    assert_eq!((tenths, attempts.len()), (50, 0));
}

#[tokio::test(start_paused = true)]
async fn a_missing_leader_limits_the_retries_even_after_slow_commits() {
    assert_eq!(retries_after_slow_commits(Some(Outage::Confirmed)).await, 4);
    assert_eq!(retries_after_slow_commits(Some(Outage::Suspected)).await, 80);
    assert_eq!(retries_after_slow_commits(None).await, 80);
}

/// How many of 80 calls may retry after they have failed in this outage.
async fn retries_after_slow_commits(outage: Option<Outage>) -> usize {
    let flow = Flow::default();
    let enter = |_| flow.enter(Group::new(Class::Renewal, ""), POLICY.call_timeout);
    let slow = enter(0);
    sleep(Duration::from_secs(1)).await;
    slow.answered();

    let tickets: Vec<_> = (0..80).map(enter).collect();
    for ticket in &tickets {
        ticket.failed(&refusal(DEADLINE, false), outage);
        ticket.requeue();
    }
    let admitted = tickets.iter().filter_map(|ticket| futures::FutureExt::now_or_never(ticket.admitted()));
    admitted.count()
}

#[tokio::test(start_paused = true)]
async fn a_permanent_error_is_not_retried() {
    for reason in ["LEASE_HELD", "SHARD_TERMINAL", "FENCE_MISMATCH", "OP_ID_CONFLICT", "INVALID_ARGUMENT"] {
        let (result, _) = run(POLICY, vec![Err(refusal(reason, true))]).await;
        assert_eq!(result, Err(refusal(reason, true)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_hint_is_followed_at_once() {
    let begun = Instant::now();
    let (result, retries) = run(POLICY, vec![Err(hint("b:1")), Ok(7)]).await;
    assert_eq!(result, Ok(7));
    assert_eq!(retries, [false, true]);
    assert_eq!(begun.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn circular_redirects_back_off() {
    let begun = Instant::now();
    let circle = ["b:1", "a:1", "b:1", "a:1"].map(|leader| Err(hint(leader)));
    let (result, _) = run(POLICY, circle.into_iter().chain([Ok(1)]).collect()).await;
    assert_eq!(result, Ok(1));
    let paused = begun.elapsed();
    assert!(
        paused >= FIRST_PAUSE * 3 && paused <= FIRST_PAUSE * 4,
        "{paused:?}: expected two immediate retries, then 1 + 2 pauses"
    );
}

#[tokio::test(start_paused = true)]
async fn the_first_redirect_after_an_election_is_followed_at_once() {
    let begun = Instant::now();
    let no_leader = || Err(refusal("NOT_LEADER", true));
    let (result, _) = run(POLICY, vec![no_leader(), no_leader(), Err(hint("b:1")), Ok(1)]).await;
    assert_eq!(result, Ok(1));
    assert!(begun.elapsed() <= FIRST_PAUSE * 4, "{:?}: expected only 1 + 2 pauses", begun.elapsed());
}

#[tokio::test(start_paused = true)]
async fn the_quickest_rejection_decides_how_long_other_attempts_are_awaited() {
    let mut overdue = Overdue::<Response>::new(POLICY.call_timeout);
    let sent_to_paused_node = Instant::now();
    sleep(Duration::from_secs(2)).await;

    overdue.record(sent_to_paused_node, &refusal("LEASE_HELD", true), None);
    overdue.record(Instant::now(), &refusal("LEASE_HELD", true), None);
    assert_eq!(overdue.rejection().unwrap().grace_end - Instant::now(), Duration::from_millis(100));
}

#[tokio::test(start_paused = true)]
async fn a_late_rejection_waits_for_a_slow_node_but_not_for_a_silent_one() {
    let held = |definite| Err(refusal("LEASE_HELD", definite));
    let (result, tenths, _) = run_timed(POLICY, &[(1_750, held(true)), (NEVER, Ok(2))]).await;
    assert_eq!((result, tenths), (held(false), 37));
    let (result, tenths, _) = run_timed(POLICY, &[(1_750, held(true)), (3_500, held(true))]).await;
    assert_eq!((result, tenths), (held(true), 45));
}

#[tokio::test(start_paused = true)]
async fn one_lost_response_makes_the_whole_call_indefinite() {
    for refused in ["LEASE_HELD", "SHARD_TERMINAL", "FENCE_MISMATCH"] {
        let (result, _) = run(POLICY, vec![Err(refusal(TRANSPORT, false)), Err(refusal(refused, true))]).await;
        assert_eq!(result, Err(refusal(refused, false)), "the first attempt may have taken effect");
    }
}

#[tokio::test(start_paused = true)]
async fn a_change_without_an_op_id_is_retried_only_after_a_definite_error() {
    let once = Policy { kind: Kind::Once, ..POLICY };
    let (result, _) = run(once, vec![Err(refusal(DEADLINE, false))]).await;
    assert_eq!(result, Err(refusal(DEADLINE, false)));
    let (result, _) = run(once, vec![Err(hint("b:1")), Err(refusal(UNREACHABLE, true)), Ok(3)]).await;
    assert_eq!(result, Ok(3));
}

#[tokio::test(start_paused = true)]
async fn a_read_is_always_definite_and_always_retried() {
    let read = Policy { kind: Kind::Read, ..POLICY };
    let (result, _) = run(read, vec![Err(refusal(DEADLINE, false)), Err(refusal("RUN_NOT_FOUND", true))]).await;
    assert_eq!(result, Err(refusal("RUN_NOT_FOUND", true)));
}

#[tokio::test(start_paused = true)]
async fn without_retries_there_is_one_attempt() {
    let single = Policy { retries: 0, ..POLICY };
    for error in [hint("b:1"), refusal(TRANSPORT, false), refusal("OVERLOADED", true)] {
        let (result, _) = run(single, vec![Err(error.clone())]).await;
        assert_eq!(result, Err(error));
    }
}

#[tokio::test(start_paused = true)]
async fn a_rejection_is_reported_in_preference_to_a_connection_error() {
    let script = || vec![Err(refusal("NOT_LEADER", true)), Err(refusal(UNREACHABLE, true))];
    let (result, _) = run(Policy { retries: 1, ..POLICY }, script()).await;
    let error = result.unwrap_err();
    assert_eq!((&error.reason[..], &error.message[..]), ("NOT_LEADER", "test; then test"));
    let lost = vec![Err(refusal(TRANSPORT, false)), Err(refusal(UNREACHABLE, true))];
    let (result, _) = run(Policy { retries: 1, ..POLICY }, lost).await;
    assert_eq!(result.map_err(|error| (error.reason, error.definite)), Err((TRANSPORT.into(), false)));
    let (result, _) = run(Policy { retries: 0, ..POLICY }, vec![Err(refusal(UNREACHABLE, true))]).await;
    assert_eq!(result, Err(refusal(UNREACHABLE, true)), "no node responded");
    let cut_short = || vec![Err(refusal("READ_UNCONFIRMED", true)), Err(refusal(DEADLINE, false))];
    for (kind, reason) in [(Kind::Read, "READ_UNCONFIRMED"), (Kind::Mutation, DEADLINE)] {
        let (result, _) = run(Policy { retries: 1, kind, ..POLICY }, cut_short()).await;
        assert_eq!(result.unwrap_err().reason, reason);
    }
}

#[tokio::test(start_paused = true)]
async fn a_timeout_reports_the_last_reason_and_the_service_sets_the_delay() {
    let attempts = Cell::new(0);
    let result: Result<(), Error> = with_retries(POLICY, |_| {
        attempts.set(attempts.get() + 1);
        let error = Error { retry_after: Some(Duration::from_millis(1_900)), ..refusal("OVERLOADED", true) };
        ready(Err(failed(error)))
    })
    .await;
    assert_eq!(result.unwrap_err().reason, "OVERLOADED");
    assert_eq!(attempts.get(), 3);
}

#[tokio::test(start_paused = true)]
async fn no_attempt_starts_too_close_to_the_deadline() {
    let policy = Policy { call_timeout: Duration::from_millis(300), ..POLICY };
    for _ in 0..500 {
        let mut times = 0;
        let mut least = policy.attempt_timeout;
        let result: Result<(), Error> = with_retries(policy, |attempt| {
            (times, least) = (times + 1, least.min(attempt.time));
            ready(Err(failed(refusal(UNREACHABLE, true))))
        })
        .await;
        assert_eq!(result, Err(refusal(UNREACHABLE, true)));
        assert!(times > 3 && least >= LEAST_TIME, "{times} attempts, one within {least:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn extra_retries_outlast_the_limits_and_remember_an_unanswered_attempt() {
    let extra = ExtraRetries::NONE.transient_while(|elapsed| elapsed < Duration::from_secs(60));
    let policy = Policy { extra: &extra, retries: 0, ..POLICY };
    let script = [(0, Err(refusal(TRANSPORT, false))), (0, Err(refusal(UNREACHABLE, true)))];
    let (result, tenths, _) = run_timed(policy, &script).await;
    assert_eq!((result, tenths / 10), (Err(refusal(UNREACHABLE, false)), 60));

    let mut script = vec![(NEVER, Ok(1)); 20];
    script.push((1_500, Ok(2)));
    assert_eq!(run_timed(policy, &script).await.0, Ok(2), "old attempts make room for a slow one");
}

#[tokio::test(start_paused = true)]
async fn a_rejection_that_may_end_is_retried_for_its_own_time() {
    let extra = ExtraRetries::NONE.credentials_while(|elapsed| elapsed < Duration::from_secs(9));
    let policy = Policy { extra: &extra, needs_level: true, wait: Duration::from_secs(7), retries: 1, ..POLICY };
    for (reason, seconds) in [("UNAUTHENTICATED", 9..10), ("LEVEL_TOO_LOW", 2..3), ("LEASE_HELD", 6..8)] {
        // The timeout must exceed the random part of a pause.
        let policy = Policy { call_timeout: Duration::from_millis(300), ..policy };
        let (result, tenths, _) = run_timed(policy, &[(0, Err(refusal(reason, true)))]).await;
        assert_eq!(result, Err(refusal(reason, true)));
        assert!(seconds.contains(&(tenths / 10)), "{reason}: {tenths}");
    }
}

/// The link delivers the first 60 requests after 1.2 s, and then as many each 0.8 s.
#[tokio::test(start_paused = true)]
async fn calls_that_are_still_queued_on_a_narrow_link_are_not_sent_again() {
    let flow = Flow::default();
    let last_commit = LastCommit::default();
    let attempts = Cell::new(0);
    let begun = Instant::now();
    let send = |attempt: Attempt| {
        let batch = attempts.replace(attempts.get() + 1) / 60;
        let arrival = begun + Duration::from_millis(1_200 + 800 * batch);
        respond(&last_commit, attempt.time, arrival - Instant::now(), Ok(1))
    };

    let renew = async |_| {
        let ticket = flow.enter(Group::new(Class::Renewal, "a"), POLICY.call_timeout);
        assert_eq!(with_retries(Policy { ticket: Some(&ticket), ..POLICY }, send).await, Ok(1));
        ticket.answered();
    };
    futures::future::join_all((0..150).map(renew)).await;
    assert!(attempts.get() <= 160, "{attempts:?}");
}

#[tokio::test(start_paused = true)]
async fn only_responses_to_earlier_writes_delay_a_retry() {
    // The last response to another write arrives after 2.4 s.
    for (others_sent_after_ms, expected_tenths) in [(0, 34), (1, 10)] {
        let last_commit = LastCommit::default();
        let begun = Instant::now();
        let respond_to_others = async {
            for _ in 0..4 {
                sleep(Duration::from_millis(600)).await;
                last_commit.record(begun + Duration::from_millis(others_sent_after_ms));
            }
        };

        let delay = Cell::new(Duration::from_millis(NEVER));
        let call = async {
            with_retries(POLICY, |attempt| respond(&last_commit, attempt.time, delay.take(), Ok(1))).await.unwrap();
            begun.elapsed().as_millis() / 100
        };
        assert_eq!(futures::join!(call, respond_to_others).0, expected_tenths);
    }
}
