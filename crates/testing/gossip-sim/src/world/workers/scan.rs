//! Workers that scan: pages as `gossip-scan` makes them, on a file server that forgets what was not synced, committed by checkpoints.
//!
//! The page types are the real ones, which enforce the order of the steps. A scanner may die between any two steps and
//! be replaced. Files change, and the file server restarts. In the end, the pages that the shards' cursors reach must
//! have each file once (S9).

use std::collections::{BTreeMap, BTreeSet};

use gossip_core::consensus::StateMachine;
use gossip_core::coordination::answer::Grant;
use gossip_core::coordination::{Answer, Command, Cursor, LeaseRef, Op, Query, RunId, TenantQuery, View};
use gossip_core::mutants::Mutant;
use gossip_scan::item::{Item, Key};
use gossip_scan::page::{self, Durable, Page, PageName, Sealed, Stored, Written};

use super::learn::{key, span};
use super::{Draft, Failure, Reply, Worker, tenant_of};
use crate::faults::Fault;
use crate::faults::options::Options;
use crate::invariants::{Rule, Violation};
use crate::world::World;
use crate::world::queue::MILLI;

/// Workers that scan, where any do: the first ones.
const SCANNERS: usize = 3;
/// Files, numbered from 1.
const FILES: u32 = 60;
/// A restart of the file server, and the death of a scanner, before each step, in ppm.
const MISHAP: u32 = 30_000;

/// How many workers scan.
pub(in crate::world) fn scanners(options: &Options) -> usize {
    if options.scan { SCANNERS.min(options.workers) } else { 0 }
}

/// The run of the scan: the first worker's own.
fn run_name() -> RunId {
    RunId::parse("run", "yw0").expect("a good name")
}

/// The folder that all scanners share.
#[derive(Debug, Default)]
pub(in crate::world) struct Folder {
    synced: BTreeMap<PageName, Vec<u8>>,
    /// Written, and gone with the next restart.
    fresh: BTreeMap<PageName, Vec<u8>>,
    /// The scan has ended.
    is_over: bool,
}

/// The file server restarted in between.
#[derive(Debug)]
struct Forgotten;

impl Folder {
    fn sync(&mut self, name: &PageName) -> Result<Durable, Forgotten> {
        self.synced.extend(self.fresh.remove_entry(name));
        if self.synced.contains_key(name) { Ok(Durable) } else { Err(Forgotten) }
    }
}

/// A scanner's state.
#[derive(Debug, Default)]
pub(super) struct Scanner {
    at: At,
    /// The call under way is its own.
    calls: bool,
    /// Results that were refused, where a bug keeps them.
    refused: Vec<Item>,
}

#[derive(Debug, Default)]
enum At {
    /// It holds nothing.
    #[default]
    Free,
    /// All is held by others, or done.
    Ending,
    Ready(Part),
    /// A page is written and not synced.
    Written(Part, Page<Sealed>),
    /// A command whose outcome it must learn, and the page that it commits.
    Commands(Part, Command, Option<Page<Stored>>),
}

/// Files under a lease.
#[derive(Debug)]
struct Part {
    lease: LeaseRef,
    /// The first one to scan, and the first one that is not its own.
    from: u32,
    end: u32,
    cursor: Option<page::Cursor>,
}

impl Part {
    /// `late`: where a bug begins behind a cursor.
    fn of(grant: &Grant, late: u32) -> Self {
        let (start, end) = span(&grant.range);
        let cursor = grant.cursor.as_ref().and_then(|cursor| {
            let page = PageName::parse(std::str::from_utf8(&cursor.token).ok()?)?;
            Some(page::Cursor { key: Key(cursor.key.to_vec()), page })
        });
        let from = cursor.as_ref().map_or(start.max(1), |cursor| number(&cursor.key) + 1 + late);
        let lease = LeaseRef { shard: grant.shard.clone(), worker: grant.worker.clone(), fence: grant.fence };
        Part { lease, from, end: end.min(FILES + 1), cursor }
    }
}

fn number(key: &Key) -> u32 {
    key.0.iter().fold(0, |number, byte| number << 8 | u32::from(*byte))
}

impl Worker {
    /// Makes it a scanner.
    pub(super) fn scans(&mut self) {
        if self.place == 0 {
            let (creation, _) = super::script::single_shard_run(&mut self.rng, &self.name);
            self.intents.extend(creation);
        }
        (self.steps, self.has_steps, self.scanner) = (0, false, Some(Scanner::default()));
    }
}

impl World {
    /// Whether this worker has a scan to go on with.
    pub(super) fn is_scanner(&self, place: usize) -> bool {
        self.workers[place].scanner.is_some() && !self.folder.is_over
    }

    /// Whether a scan is still under way.
    pub(in crate::world) fn is_scanning(&self) -> bool {
        (0..self.workers.len()).any(|place| self.is_scanner(place))
    }

    /// The next operation of a scanner; `None` while it is at its files.
    pub(super) fn scan(&mut self, place: usize) -> Option<Draft> {
        let mut scanner = self.workers[place].scanner.take()?;
        let command = self.scan_on(place, &mut scanner);
        scanner.calls = command.is_some();
        self.workers[place].scanner = Some(scanner);
        command.map(|command| Draft::submit(command, 0))
    }

    fn scan_on(&mut self, place: usize, scanner: &mut Scanner) -> Option<Command> {
        let calm = self.finish.is_some();
        let longest = if calm { 2 * MILLI } else { self.options.fault_phase / 30 };
        let worker = &mut self.workers[place];
        worker.rest = Some(worker.rng.within(0, longest));
        if !calm && self.options.faults.has(Fault::LostTail) {
            if worker.rng.chance(MISHAP) {
                self.folder.fresh.clear();
            }
            if worker.rng.chance(MISHAP) {
                scanner.at = At::Free;
            }
        }
        match std::mem::take(&mut scanner.at) {
            At::Free => {
                let lease_ms = worker.rng.within(self.options.lease_ms.0, self.options.lease_ms.1);
                let op = Op::Claim { worker: worker.name.clone(), lease_ms };
                Some(worker.command(&run_name(), op))
            }
            At::Ending => {
                scanner.at = At::Ending;
                Some(worker.command(&run_name(), Op::CompleteRun))
            }
            At::Ready(part) => self.go_on_with(place, scanner, part),
            At::Written(part, page) => self.commit(place, scanner, part, page),
            At::Commands(part, command, page) => {
                scanner.at = At::Commands(part, command.clone(), page);
                Some(command)
            }
        }
    }

    /// Scans some files into a page, or gives some away, or ends the part.
    fn go_on_with(&mut self, place: usize, scanner: &mut Scanner, part: Part) -> Option<Command> {
        let worker = &mut self.workers[place];
        let (from, end, lease) = (part.from, part.end, part.lease.clone());
        let op = if from >= end {
            Op::Complete { lease, cursor: None }
        } else if end - from > 1 && worker.rng.chance(150_000) {
            let at = worker.rng.within(u64::from(from) + 1, u64::from(end) - 1) as u32;
            Op::SplitResidual { lease, at: key(at) }
        } else {
            match self.fill(place, scanner, &part) {
                Ok(Some(page)) => {
                    self.folder.fresh.insert(page.name().clone(), page.content().to_vec());
                    scanner.at = At::Written(part, page);
                }
                Ok(None) => scanner.at = At::Ready(part),
                Err(error) => self.fail(Violation::new(Rule::S9, error.to_string())),
            }
            return None;
        };
        let command = worker.command(&run_name(), op);
        scanner.at = At::Commands(part, command.clone(), None);
        Some(command)
    }

    fn fill(
        &mut self,
        place: usize,
        scanner: &mut Scanner,
        part: &Part,
    ) -> Result<Option<Page<Sealed>>, page::SealError> {
        let rng = &mut self.workers[place].rng;
        let count = rng.within(1, 5) as u32;
        let mut files: Vec<u32> = (part.from..part.end.min(part.from + count)).collect();
        if self.planted.is(Mutant::ScanWalksByNames) {
            files.reverse();
        }
        let mut page = Page::new();
        for item in std::mem::take(&mut scanner.refused) {
            page.push(item)?;
        }
        for file in files {
            // It may have changed since another worker scanned it.
            page.push(Item { bytes: rng.below(1_000), ..Item::new(Key(key(file).to_vec())) })?;
        }
        page.seal("scan", part.cursor.as_ref())
    }

    fn commit(&mut self, place: usize, scanner: &mut Scanner, part: Part, page: Page<Sealed>) -> Option<Command> {
        let early = self.planted.is(Mutant::ScanCheckpointBeforeStore);
        let Ok(page) = page.store(|name, _| if early { Ok(Durable) } else { self.folder.sync(name) }) else {
            // The page is lost, so its files are scanned again.
            scanner.at = At::Ready(part);
            return None;
        };
        let cursor = page.cursor();
        let cursor = Cursor { key: cursor.key.0.clone().into(), token: cursor.page.as_str().into() };
        let op = Op::Checkpoint { lease: part.lease.clone(), cursor };
        let command = self.workers[place].command(&run_name(), op);
        scanner.at = At::Commands(part, command.clone(), Some(page));
        Some(command)
    }

    /// Takes note of what a scanner's command brought.
    pub(in crate::world) fn scanner_heard(&mut self, place: usize, reply: Result<&Reply, Failure>) {
        let Some(mut scanner) = self.workers[place].scanner.take() else { return };
        if std::mem::take(&mut scanner.calls) {
            scanner.at = match reply {
                Ok(Reply::Applied(Ok(answer), _)) => self.scanner_may(std::mem::take(&mut scanner.at), answer),
                Ok(_) => std::mem::take(&mut scanner.at),
                Err(failure) => self.scanner_may_not(&mut scanner, failure),
            };
        }
        self.workers[place].scanner = Some(scanner);
    }

    fn scanner_may(&mut self, at: At, answer: &Answer) -> At {
        match (at, answer) {
            (At::Free, Answer::Granted(grant)) => {
                let late = u32::from(self.planted.is(Mutant::ScanResumesOneKeyLate));
                At::Ready(Part::of(grant, late))
            }
            (At::Commands(part, _, Some(page)), Answer::Checkpointed { .. }) => {
                let cursor = page.committed().into_cursor();
                // At the latest now; a bug has left it until now.
                let _ = self.folder.sync(&cursor.page);
                At::Ready(Part { from: number(&cursor.key) + 1, cursor: Some(cursor), ..part })
            }
            (At::Commands(part, ..), Answer::Split { residual }) => {
                At::Ready(Part { end: span(&residual.range).0, ..part })
            }
            (At::Ending, _) => {
                self.folder.is_over = true;
                At::Free
            }
            _ => At::Free,
        }
    }

    fn scanner_may_not(&mut self, scanner: &mut Scanner, failure: Failure) -> At {
        self.folder.is_over |= failure.reason == "RUN_ENDED";
        let is_open = failure.elsewhere || !failure.definite || failure.reason == "OVERLOADED";
        match std::mem::take(&mut scanner.at) {
            At::Free if failure.reason == "NO_SHARD_FREE" => At::Ending,
            // The same command again: it takes place once.
            at @ At::Commands(..) if is_open => at,
            At::Commands(_, _, Some(page)) if self.planted.is(Mutant::ScanKeepsRefusedPage) => {
                let name = &page.cursor().page;
                let content = self.folder.synced.get(name);
                let page = content.and_then(|content| Written::read(name, content).ok());
                scanner.refused = page.map_or(Vec::new(), |page| page.items);
                At::Free
            }
            _ => At::Free,
        }
    }

    /// Whether the pages that count have each file once. Says how many pages there are that do not count.
    pub(in crate::world) fn check_scan(&mut self) -> u64 {
        if !self.options.scan {
            return 0;
        }
        let query = Query::Shards { run: run_name(), after: None, status: None, omit_metadata: false, limit: 1000 };
        let query = TenantQuery { tenant: tenant_of(&run_name()), query };
        let node = self.machines.iter().find_map(|machine| machine.process.as_ref());
        let Some(Ok(View::Shards { shards, .. })) = node.map(|node| node.group.machine().read(&query)) else {
            self.fail(Violation::new(Rule::S9, "the run of the scan is gone"));
            return 0;
        };
        let mut counted = BTreeSet::new();
        if self.planted.is(Mutant::ScanReportReadsOrphans) {
            counted.extend(self.folder.synced.keys().cloned());
        }
        let tokens = shards.into_iter().filter_map(|shard| String::from_utf8(shard.cursor?.token.to_vec()).ok());
        let mut open: Vec<PageName> = tokens.filter_map(|token| PageName::parse(&token)).collect();
        let (mut times, mut missing) = (BTreeMap::<u32, u32>::new(), Vec::new());
        while let Some(name) = open.pop() {
            if counted.insert(name.clone()) {
                match self.folder.synced.get(&name).map(|content| Written::read(&name, content)) {
                    Some(Ok(page)) => open.extend(page.header.before),
                    _ => missing.push(name),
                }
            }
        }
        let pages = counted.iter().filter_map(|name| Written::read(name, self.folder.synced.get(name)?).ok());
        pages.flat_map(|page| page.items).for_each(|item| *times.entry(number(&item.key)).or_default() += 1);
        let wrong: Vec<String> = (1..=FILES)
            .map(|file| (file, times.get(&file).copied().unwrap_or_default()))
            .filter(|(_, times)| *times != 1)
            .map(|(file, times)| format!("{file} {times} times"))
            .collect();
        if !missing.is_empty() || !wrong.is_empty() {
            let what = format!("{} pages that count are missing; files: {}", missing.len(), wrong.join(", "));
            self.fail(Violation::new(Rule::S9, what));
        }
        (self.folder.synced.len() as u64).saturating_sub(counted.len() as u64)
    }
}
