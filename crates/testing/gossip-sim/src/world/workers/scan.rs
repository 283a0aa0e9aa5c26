//! Workers that run the commit loop and page store of `gossip-scan`, on a simulated file server.
//!
//! A scanner may crash between any two steps. The file server may fail a write, or lose power in the middle of one.
//! In the end, the pages reachable from the shards' cursors must contain each file once (invariant S9).

mod file_server;
mod shard;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use gossip_core::consensus::StateMachine;
use gossip_core::coordination::answer::Grant;
use gossip_core::coordination::{Answer, Command, Op, Query, RunId, TenantQuery, View};
use gossip_core::mutants::{Mutant, Planted};
use gossip_scan::cluster::commit::{Committer, Stop};
use gossip_scan::cluster::{ClusterError, committed_pages};
use gossip_scan::store::{self, PageStore, StoreLocation};
use gossip_testkit::disk::{self, SimFs};

use self::file_server::FileServer;
use self::shard::{FILES, ShardScan, Step};
use super::learn::key;
use super::{Draft, Failure, Reply, Worker, tenant_of};
use crate::faults::Fault;
use crate::faults::options::Options;
use crate::invariants::{Rule, Violation};
use crate::subject::Subject;
use crate::world::World;
use crate::world::queue::MILLI;

/// The number of workers that act as scanners. They have the lowest indices.
const SCANNERS: usize = 3;
/// The probability of each kind of fault before a step, in ppm.
const FAULT_PPM: u32 = 30_000;

/// How many workers scan.
pub(in crate::world) fn scanners(options: &Options) -> usize {
    if options.scan { SCANNERS.min(options.workers) } else { 0 }
}

/// The scan's run, which the first worker creates.
fn run_name() -> RunId {
    RunId::parse("run", "yw0").expect("a valid name")
}

/// The file server that all scanners share.
#[derive(Debug, Default)]
pub(in crate::world) struct Folder {
    fs: SimFs,
    /// The scan has ended.
    is_over: bool,
}

impl Folder {
    fn open(&self) -> std::io::Result<PageStore> {
        PageStore::new(StoreLocation::Folder(store::Folder::new(
            Arc::new(FileServer(self.fs.clone())),
            "/results/scan/pages".into(),
        )))
    }
}

/// A scanner's state.
#[derive(Debug, Default)]
pub(super) struct Scanner {
    /// `None` until the process has opened the page store.
    committer: Option<Rc<Committer>>,
    state: State,
    /// Whether the worker's current call was made by the scanner.
    is_calling: bool,
}

#[derive(Debug, Default)]
enum State {
    #[default]
    Claiming,
    /// No shard was free, so the run may be finished.
    CompletingRun,
    Scanning(ShardScan),
    /// The command is retried until its outcome is known.
    Waiting(ShardScan, Command),
}

impl Worker {
    /// Makes this worker a scanner.
    pub(super) fn scans(&mut self) {
        if self.place == 0 {
            let (creation, _) = super::script::single_shard_run(&mut self.rng, &self.name);
            self.intents.extend(creation);
        }
        (self.steps, self.has_steps, self.scanner) = (0, false, Some(Scanner::default()));
    }
}

impl World {
    /// Whether this worker takes part in an unfinished scan.
    pub(super) fn is_scanner(&self, place: usize) -> bool {
        self.workers[place].scanner.is_some() && !self.folder.is_over
    }

    /// Whether a scan is in progress.
    pub(in crate::world) fn is_scanning(&self) -> bool {
        (0..self.workers.len()).any(|place| self.is_scanner(place))
    }

    /// Runs one step of a scanner, and returns its request if it makes one.
    pub(super) fn scan(&mut self, place: usize) -> Option<Draft> {
        let mut scanner = self.workers[place].scanner.take()?;
        let is_finishing = self.finish.is_some();
        let longest = if is_finishing { 2 * MILLI } else { self.options.fault_phase / 30 };
        let has_faults = !is_finishing && self.options.faults.has(Fault::LostTail);
        let worker = &mut self.workers[place];
        worker.rest = Some(worker.rng.between(0, longest));
        let [crashes, loses_power, fails] = [(); 3].map(|()| has_faults && worker.rng.chance_ppm(FAULT_PPM));
        if crashes {
            scanner = Scanner::default();
        }
        if loses_power || fails {
            let failure = if loses_power { disk::Failure::Crash } else { disk::Failure::Io };
            self.folder.fs.fail_after(worker.rng.below(8), failure);
        }
        let command = self.step_scanner(place, &mut scanner);
        self.folder.fs.clear_failures();
        if loses_power {
            self.cut_file_server_power(place);
        }
        scanner.is_calling = command.is_some();
        self.workers[place].scanner = Some(scanner);
        command.map(|command| Draft::submit(command, 0))
    }

    fn cut_file_server_power(&mut self, place: usize) {
        // This power loss must not count as a fault of a node's disk.
        self.folder.fs.lose_power(&mut self.workers[place].rng, &self.options.faults.losses());
    }

    fn step_scanner(&mut self, place: usize, scanner: &mut Scanner) -> Option<Command> {
        plant(self.planted);
        if scanner.committer.is_none() {
            scanner.committer = Some(Rc::new(Committer::new(self.folder.open().ok()?)));
        }

        let worker = &mut self.workers[place];
        let (state, command) = match std::mem::take(&mut scanner.state) {
            State::Claiming => {
                let lease_ms = worker.rng.between(self.options.lease_ms.0, self.options.lease_ms.1);
                let claim = Op::Claim { worker: worker.name.clone(), lease_ms };
                (State::Claiming, Some(worker.command(&run_name(), claim)))
            }
            State::CompletingRun => (State::CompletingRun, Some(worker.command(&run_name(), Op::CompleteRun))),
            State::Waiting(scan, command) => (State::Waiting(scan, command.clone()), Some(command)),
            State::Scanning(mut scan) => match scan.step() {
                Step::Working => (State::Scanning(scan), None),
                Step::Request(op) => {
                    let command = worker.command(&run_name(), op);
                    (State::Waiting(scan, command.clone()), Some(command))
                }
                Step::Ended(Ok(()) | Err(Stop::LeaseLost)) => (State::Claiming, None),
                Step::Ended(Err(Stop::Failed(error))) => {
                    if !matches!(error, ClusterError::Io(..)) {
                        self.fail(Violation::new(Rule::S9, format!("a scanner failed: {error:?}")));
                    }
                    // The process exits, and is started again.
                    scanner.committer = None;
                    (State::Claiming, None)
                }
            },
        };

        scanner.state = state;
        command
    }

    /// Handles the outcome of a worker's call, if it was a scanner's.
    pub(in crate::world) fn handle_scanner_result(&mut self, place: usize, reply: Result<&Reply, Failure>) {
        let Some(mut scanner) = self.workers[place].scanner.take() else { return };
        if std::mem::take(&mut scanner.is_calling) {
            match reply {
                Ok(Reply::Applied(Ok(answer), _)) => self.scanner_succeeded(place, &mut scanner, answer),
                Ok(_) => {}
                Err(failure) => self.scanner_failed(&mut scanner, failure),
            }
        }
        self.workers[place].scanner = Some(scanner);
    }

    fn scanner_succeeded(&mut self, place: usize, scanner: &mut Scanner, answer: &Answer) {
        scanner.state = match (std::mem::take(&mut scanner.state), answer, &scanner.committer) {
            (State::Claiming, Answer::Granted(grant), Some(committer)) => {
                let rng = Subject::Worker(place as u32).stream(self.workers[place].rng.next_u64());
                let misorders = self.planted.is(Mutant::ScanWalksByNames);
                State::Scanning(ShardScan::new(Rc::clone(committer), Grant::clone(grant), rng, misorders))
            }
            (State::Waiting(scan, _), ..) => {
                scan.respond(true);
                State::Scanning(scan)
            }
            (state, ..) => {
                self.folder.is_over |= matches!(state, State::CompletingRun);
                State::Claiming
            }
        };
    }

    fn scanner_failed(&mut self, scanner: &mut Scanner, failure: Failure) {
        self.folder.is_over |= failure.reason == "RUN_ENDED";
        let is_transient = failure.elsewhere || !failure.definite || failure.reason == "OVERLOADED";
        scanner.state = match std::mem::take(&mut scanner.state) {
            State::Claiming if failure.reason == "NO_SHARD_FREE" => State::CompletingRun,
            waiting @ State::Waiting(..) if is_transient => waiting,
            State::Waiting(scan, _) => {
                scan.respond(false);
                State::Scanning(scan)
            }
            _ => State::Claiming,
        };
    }

    /// Checks that the committed pages contain each file once, even after a power loss.
    /// Returns the number of uncommitted pages.
    pub(in crate::world) fn check_scan(&mut self) -> u64 {
        if !self.options.scan {
            return 0;
        }
        self.cut_file_server_power(0);
        self.check_pages().unwrap_or_else(|problem| {
            self.fail(Violation::new(Rule::S9, problem.to_string()));
            0
        })
    }

    fn check_pages(&self) -> anyhow::Result<u64> {
        let query = Query::Shards { run: run_name(), after: None, status: None, omit_metadata: false, limit: 1000 };
        let query = TenantQuery { tenant: tenant_of(&run_name()), query };
        let node = self.machines.iter().find_map(|machine| machine.process.as_ref());
        let Some(Ok(View::Shards { shards, .. })) = node.map(|node| node.group.machine().read(&query)) else {
            anyhow::bail!("the scan's run does not exist");
        };
        let tokens: Vec<Vec<u8>> = shards.into_iter().filter_map(|shard| Some(shard.cursor?.token.to_vec())).collect();
        let store = self.folder.open()?;
        let pages = committed_pages(&store, &tokens)?;
        let uncommitted = store.all()?.len().saturating_sub(pages.len());
        let mut counts = BTreeMap::<Vec<u8>, u32>::new();
        for item in store.items(pages) {
            *counts.entry(item?.key.0).or_default() += 1;
        }
        let wrong: Vec<String> = (1..=FILES)
            .map(|file| (file, counts.get(&key(file)[..]).copied().unwrap_or_default()))
            .filter(|(_, count)| *count != 1)
            .map(|(file, count)| format!("file {file} {count} times"))
            .collect();
        anyhow::ensure!(wrong.is_empty(), "the report has {}", wrong.join(", "));
        Ok(uncommitted as u64)
    }
}

/// Enables the planted bug in the scanner's code, which has its own set of switches.
#[cfg(feature = "mutants")]
fn plant(planted: Planted) {
    use gossip_scan::mutants::Mutant as ScanMutant;
    let bugs = [
        (Mutant::ScanCheckpointBeforeStore, ScanMutant::ScanCheckpointBeforeStore),
        (Mutant::ScanReportReadsOrphans, ScanMutant::ScanReportReadsOrphans),
        (Mutant::ScanResumesOneKeyLate, ScanMutant::ScanResumesOneKeyLate),
        (Mutant::ScanKeepsRefusedPage, ScanMutant::ScanKeepsRefusedPage),
    ];
    gossip_scan::mutants::plant_in_thread(bugs.into_iter().find(|(ours, _)| planted.is(*ours)).map(|(_, bug)| bug));
}

#[cfg(not(feature = "mutants"))]
fn plant(_: Planted) {}
