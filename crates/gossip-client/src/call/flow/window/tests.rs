use std::collections::VecDeque;

use super::*;

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn add(window: &mut Window, class: Class, count: usize) -> Vec<CallId> {
    (0..count).map(|_| window.add(Group::new(class, "a"), Instant::now())).collect()
}

fn admit_all(window: &mut Window, now: Instant) -> Vec<CallId> {
    std::iter::from_fn(|| window.admit(now)).collect()
}

/// Sends renewals over a link that takes `each` for one of them, to a cluster that responds after `latency`. Returns
/// the time of the last response.
fn serve(window: &mut Window, mut now: Instant, count: usize, each: Duration, latency: Duration) -> Instant {
    add(window, Class::Renewal, count);
    let mut link_free_at = now;
    let mut responses = VecDeque::new();
    loop {
        for call in admit_all(window, now) {
            link_free_at = link_free_at.max(now) + each;
            responses.push_back((link_free_at + latency, call));
        }

        let Some((arrival, call)) = responses.pop_front() else { return now };
        now = arrival;
        window.answered(call, now);
        window.remove(call);
    }
}

#[test]
fn renewals_go_first_in_the_order_of_their_expiry() {
    let mut window = Window::default();
    let now = Instant::now();
    add(&mut window, Class::Request, 1_000);
    let requests = admit_all(&mut window, now);
    assert_eq!(requests.len(), INITIAL_LIMIT);

    let later = window.add(Group::new(Class::Renewal, "a"), now + ms(9));
    let earlier = window.add(Group::new(Class::Renewal, "a"), now + ms(8));
    window.remove(requests[0]);
    assert_eq!(admit_all(&mut window, now), [earlier, later]);
}

#[test]
fn a_renewal_that_would_be_answered_too_late_goes_last() {
    let mut window = Window::default();
    let now = serve(&mut window, Instant::now(), 1, Duration::ZERO, ms(500));

    let [late, urgent, relaxed] =
        [400, 1_500, 9_000].map(|left| window.add(Group::new(Class::Renewal, "a"), now + ms(left)));
    assert_eq!(admit_all(&mut window, now), [urgent, relaxed, late]);
}

#[test]
fn only_a_busy_client_extends_its_timeouts_and_not_in_an_outage() {
    let mut window = Window::default();
    let now = serve(&mut window, Instant::now(), 1, Duration::ZERO, ms(1_200));
    let few = add(&mut window, Class::Renewal, 3);
    admit_all(&mut window, now);
    assert_eq!(window.least_timeout(Class::Renewal), Duration::ZERO);

    add(&mut window, Class::Renewal, 100);
    admit_all(&mut window, now);
    assert_eq!(window.least_timeout(Class::Renewal), ms(3_600));

    window.failed(few[0], now + ms(3_600), Outage::Suspected);
    assert_eq!(window.least_timeout(Class::Renewal), Duration::ZERO);
}

#[test]
fn waiters_block_no_other_call_and_leave_streams_for_them() {
    let mut window = Window::default();
    let now = Instant::now();
    add(&mut window, Class::Waiter, 10_000);
    while let Some(waiter) = window.admit(now) {
        window.park(waiter);
    }
    assert_eq!(window.parked.len(), MAX_PARKED);

    let other_lock = [0, 1].map(|_| window.add(Group::new(Class::Waiter, "b"), now));
    assert_eq!(admit_all(&mut window, now), other_lock[..1]);
    assert!(!window.has_streams_for_all());
    window.remove(other_lock[0]);
    assert_eq!(admit_all(&mut window, now), other_lock[1..]);

    let requests = add(&mut window, Class::Request, INITIAL_LIMIT);
    assert_eq!(admit_all(&mut window, now), requests);
}

#[test]
fn only_a_few_calls_retry_until_a_response_arrives() {
    for leases in [10, 10_000] {
        let mut window = Window::default();
        let mut now = Instant::now();
        add(&mut window, Class::Renewal, leases);
        let mut sent = admit_all(&mut window, now);
        for _ in 0..20 {
            now += ms(100);
            for call in sent {
                window.failed(call, now, Outage::Suspected);
                window.requeue(call);
            }
            sent = admit_all(&mut window, now);
            assert_eq!(sent.len(), TRIALS);
        }
        assert_eq!(window.limit, INITIAL_LIMIT / 2);

        window.answered(sent[0], now);
        assert_eq!(TRIALS + admit_all(&mut window, now).len(), leases.min(window.limit));
    }
}

#[test]
fn an_outage_limits_the_retries_of_writes_but_not_their_first_attempts() {
    let mut window = Window::default();
    let now = Instant::now();
    add(&mut window, Class::Write, 10);
    for call in admit_all(&mut window, now) {
        window.failed(call, now, Outage::Suspected);
        window.requeue(call);
    }
    assert_eq!(admit_all(&mut window, now).len(), TRIALS);

    add(&mut window, Class::Write, 1_000);
    assert_eq!(TRIALS + admit_all(&mut window, now).len(), window.limit);
}

#[test]
fn writes_do_not_take_the_places_of_renewals_that_have_timed_out() {
    let mut window = Window::default();
    let now = Instant::now();
    add(&mut window, Class::Write, 100);
    let writes = admit_all(&mut window, now);
    add(&mut window, Class::Renewal, INITIAL_LIMIT);
    let renewals = admit_all(&mut window, now);
    writes.into_iter().for_each(|write| window.requeue(write));

    for renewal in renewals {
        window.failed(renewal, now, Outage::Suspected);
        window.requeue(renewal);
    }
    assert_eq!(admit_all(&mut window, now).len(), 2 * TRIALS);
}

#[test]
fn a_rejected_tenant_keeps_few_calls_trying_and_delays_no_other() {
    let mut window = Window::default();
    let now = Instant::now();
    add(&mut window, Class::Renewal, 1_000);
    let rejected = admit_all(&mut window, now);
    rejected.iter().for_each(|call| window.responded(*call, true));
    rejected.iter().for_each(|call| window.requeue(*call));

    let later = Instant::now() + ms(9);
    let other_tenant = Vec::from_iter((0..100).map(|_| window.add(Group::new(Class::Renewal, "b"), later)));
    let sent = admit_all(&mut window, now);
    assert!(sent[TRIALS..] == other_tenant, "{} calls were sent", sent.len());

    window.answered(sent[0], now);
    window.remove(sent[0]);
    assert_eq!(sent.len() - 1 + admit_all(&mut window, now).len(), window.limit);
}

#[test]
fn endless_writes_delay_no_renewal_and_leave_room_for_other_calls() {
    let mut window = Window::default();
    let now = Instant::now();
    add(&mut window, Class::Write, 1_000);
    assert_eq!(admit_all(&mut window, now).len(), INITIAL_LIMIT);

    for (class, room) in [(Class::Request, INITIAL_LIMIT / 2), (Class::Read, TRIALS), (Class::Renewal, INITIAL_LIMIT)] {
        let calls = add(&mut window, class, 1_000);
        assert_eq!(admit_all(&mut window, now), calls[..room], "{class:?}");
    }
}

#[test]
fn a_slow_link_shrinks_the_window_but_stays_busy() {
    let mut window = Window::default();
    let start = serve(&mut window, Instant::now(), 20_000, Duration::ZERO, ms(5));
    assert_eq!(window.limit, MAX_LIMIT);

    let end = serve(&mut window, start, 20_000, ms(10), ms(5));
    assert!(ms(10) * window.limit as u32 <= LONG_QUEUE, "{}", window.limit);
    assert_eq!(end - start, ms(200_005));
}

#[test]
fn a_single_stall_of_a_slow_link_does_not_leave_a_long_queue() {
    let mut window = Window::default();
    let start = Instant::now();
    add(&mut window, Class::Renewal, 3_000);
    let mut on_link = VecDeque::from(admit_all(&mut window, start));

    let mut now = start + ms(2_500);
    for _ in 0..1_000 {
        now += ms(10);
        let call = on_link.pop_front().expect("the link stays busy");
        window.answered(call, now);
        window.remove(call);
        on_link.extend(admit_all(&mut window, now));
    }
    assert!(ms(10) * on_link.len() as u32 <= 2 * LONG_QUEUE, "{}", on_link.len());
}

#[test]
fn slow_commits_grow_the_window_despite_their_timeouts() {
    let mut window = Window::default();
    let start = serve(&mut window, Instant::now(), 10, Duration::ZERO, ms(5));
    let now = serve(&mut window, start, 10_000, Duration::ZERO, ms(1_500));
    assert_eq!(window.limit, MAX_LIMIT);

    add(&mut window, Class::Renewal, 100);
    for call in admit_all(&mut window, now) {
        window.failed(call, now + ms(1_000), Outage::Suspected);
        window.requeue(call);
    }
    assert_eq!(admit_all(&mut window, now + ms(1_000)).len(), 100);
    assert_eq!(window.limit, MAX_LIMIT);
}

#[test]
fn cancelled_calls_leave_nothing_behind() {
    let mut window = Window::default();
    let now = Instant::now();
    let calls = add(&mut window, Class::Waiter, 1_000);
    admit_all(&mut window, now);
    window.park(calls[0]);
    window.failed(calls[1], now, Outage::Suspected);
    admit_all(&mut window, now);

    calls.into_iter().for_each(|call| window.remove(call));
    assert!(window.parked.is_empty() && window.first_sent.is_empty() && window.groups.is_empty());
    let next = add(&mut window, Class::Waiter, TRIALS);
    assert_eq!(admit_all(&mut window, now), next);
}
