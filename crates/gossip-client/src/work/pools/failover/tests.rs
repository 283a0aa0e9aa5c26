//! Several workers' decisions together, in rounds of one survey each.

use super::*;
use crate::values::types::RunStatus;
use crate::work::pools::share::shares;

const NAMES: [&str; 4] = ["a", "b", "c", "d"];

const MINUTE: Duration = Duration::from_secs(60);

struct Pool {
    workers: Vec<Failover<'static>>,
    /// Each worker's items, oldest first.
    held: Vec<Vec<usize>>,
    free: Vec<usize>,
    items: usize,
}

impl Pool {
    fn new(workers: usize, items: usize) -> Pool {
        let mut pool = Pool {
            workers: NAMES[..workers].iter().map(|name| Failover::new(name, None)).collect(),
            held: vec![Vec::new(); workers],
            free: (0..items).collect(),
            items,
        };
        pool.balance();
        pool
    }

    fn info(&self) -> PoolInfo {
        let members = self.workers.iter().zip(&self.held).map(|(worker, held)| PoolMember {
            worker: worker.worker.into(),
            capacity: worker.capacity(),
            held: held.len() as u64,
        });
        PoolInfo { status: RunStatus::Active, items: self.items as u64, unowned: 0, members: members.collect() }
    }

    /// Returns the number of grants.
    fn balance(&mut self) -> usize {
        let info = self.info();
        for worker in &mut self.workers {
            worker.observe(&info);
        }
        let shares = shares(info.items, &self.info().members);
        for (held, share) in self.held.iter_mut().zip(&shares) {
            self.free.extend(held.drain(held.len().min(*share as usize)..));
        }
        let grants = self.free.len();
        for (held, share) in self.held.iter_mut().zip(&shares) {
            held.extend(self.free.drain(..*share as usize - held.len()));
        }
        assert!(self.free.is_empty(), "every item has an owner");
        grants
    }

    /// `fails` gets a worker and an item. Returns the number of grants.
    async fn run(&mut self, time: Duration, fails: impl Fn(usize, usize) -> bool) -> usize {
        let end = Instant::now() + time;
        let mut grants = 0;
        while Instant::now() < end {
            sleep(SURVEY_TIME).await;
            let mut survey = Survey::default();
            for (at, held) in self.held.iter().enumerate() {
                let owner = |item| Owner { worker: NAMES[at].into(), fence: 1, is_failing: fails(at, item) };
                survey.0.extend(held.iter().map(|item| (item.to_string(), owner(*item))));
            }
            for (at, held) in self.held.iter_mut().enumerate() {
                let failing: Vec<_> = held.iter().filter(|item| fails(at, **item)).map(usize::to_string).collect();
                let offer = self.workers[at].decide(&survey, failing.iter().map(String::as_str), held.len());
                self.free.extend(held.extract_if(.., |item| offer.contains(&item.to_string())));
            }
            grants += self.balance();
        }
        grants
    }
}

fn sizes() -> impl Iterator<Item = (usize, usize)> {
    (2..=NAMES.len()).flat_map(|workers| [1, 2, 3, 5, 12].map(|items| (workers, items)))
}

#[tokio::test(start_paused = true)]
async fn broken_workers_give_up_all_items_and_get_their_share_back_after_a_repair() {
    for (workers, items) in sizes() {
        for broken in 1..workers {
            let mut pool = Pool::new(workers, items);
            // The second period includes another try of the broken workers.
            for time in [MINUTE, FIRST_RESTRICTION + MINUTE] {
                pool.run(time, |worker, _| worker < broken).await;
                assert!(pool.held[..broken].iter().all(Vec::is_empty), "{broken} broken: {:?}", pool.held);
            }
            pool.run(2 * FIRST_RESTRICTION, |_, _| false).await;
            assert!(pool.held.iter().all(|held| held.len() >= items / workers), "{:?}", pool.held);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn items_that_fail_everywhere_stop_moving_and_leave_equal_shares() {
    for (workers, items) in sizes() {
        for step in [2, 5, 100] {
            let mut pool = Pool::new(workers, items);
            pool.run(20 * MINUTE, |_, item| item % step == 0).await;
            assert_eq!(pool.run(20 * MINUTE, |_, item| item % step == 0).await, 0, "{:?}", pool.held);
            assert!(pool.held.iter().all(|held| held.len() >= items / workers), "{:?}", pool.held);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_bad_item_keeps_no_good_one_on_a_broken_worker() {
    for (workers, items) in sizes() {
        for bad in 0..items {
            let mut pool = Pool::new(workers, items);
            // Every item would fail, which the next test covers.
            if pool.held[1..] == [[bad]] {
                continue;
            }
            pool.run(2 * MINUTE, |worker, item| worker == 0 || item == bad).await;
            assert!(pool.held[0].iter().all(|item| *item == bad), "{bad} is bad: {:?}", pool.held);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_moves_if_everything_fails_or_nobody_has_room() {
    assert_eq!(Pool::new(3, 12).run(MINUTE, |_, _| true).await, 0);
    let mut pool = Pool::new(2, 12);
    pool.workers[1].full_capacity = Some(6);
    pool.balance();
    assert_eq!(pool.run(MINUTE, |worker, _| worker == 0).await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_broken_worker_takes_the_items_back_when_it_is_alone() {
    let mut pool = Pool::new(2, 4);
    pool.run(MINUTE, |worker, _| worker == 0).await;
    pool.workers.pop();
    pool.free = pool.held.remove(1);
    assert_eq!(pool.balance(), 4);
}

#[test]
fn a_slow_listing_delays_the_survey_only_in_a_large_pool() {
    let seconds = |items| survey_time(Duration::from_secs(2), items).as_secs();
    assert_eq!([0, 4, 3_000, 100_000].map(seconds), [5, 5, 15, 40]);
}
