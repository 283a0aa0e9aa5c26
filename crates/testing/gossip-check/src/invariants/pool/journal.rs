//! Checks the journal to which a pool's commands and workers append. Its order is the order in real time.
//!
//! | line | meaning |
//! |---|---|
//! | `start ITEM WORKER FENCE PID CURSOR` | a command has received this cursor, or `none` |
//! | `work ITEM WORKER FENCE PID CURSOR` | it has reached this cursor, and may save it |
//! | `stop ITEM WORKER FENCE PID CURSOR` | it has saved its last cursor |
//! | `gossipctl: ITEM released` | the worker hands the item over, with its last cursor |
//! | `gossipctl: ITEM acquired`, `gossipctl: ITEM lost: …` | a later release is not that of the last command's lease |
//! | `remove ITEM` | the test is about to remove the item, which deletes its cursor |
//!
//! Other lines are the workers' messages, and `faults-ended`, which the commands read.

use std::collections::BTreeMap;

use crate::rules::Rule;

/// The rule of a comparison, and the problem that it found.
type Comparison = (Rule, Option<String>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Command<'a> {
    worker: &'a str,
    fence: u64,
    pid: &'a str,
}

#[derive(Debug, Default)]
struct Item<'a> {
    /// The command that started last.
    current: Option<Command<'a>>,
    /// The line number of each cursor.
    cursors: BTreeMap<&'a str, usize>,
    /// The line of the newest cursor that the service certainly has. Lines count from 1.
    stored: usize,
    /// The line of the current command's last cursor, once it has stopped.
    stopped_at: Option<usize>,
    is_handed_over: bool,
    /// Each removal may delete the cursor once, at any later time.
    removals: u64,
}

#[derive(Debug, Default)]
pub(super) struct Journal<'a> {
    items: BTreeMap<&'a str, Item<'a>>,
    comparisons: Vec<Comparison>,
    has_handoff: bool,
}

impl<'a> Journal<'a> {
    /// If clock rates were not sane, owners with different fences may overlap.
    pub(super) fn check(lines: impl Iterator<Item = &'a str>, rates_are_sane: bool) -> Vec<Comparison> {
        let mut journal = Journal::default();
        for (line, number) in lines.zip(1..) {
            match line.split(' ').collect::<Vec<_>>()[..] {
                ["remove", item] => journal.items.entry(item).or_default().removals += 1,
                ["gossipctl:", item, "released"] => journal.items.entry(item).or_default().release(),
                ["gossipctl:", item, "acquired" | "lost:", ..] => {
                    journal.items.entry(item).or_default().stopped_at = None
                }
                [event @ ("start" | "work" | "stop"), item, worker, fence, pid, cursor] => {
                    let Ok(fence) = fence.parse() else { continue };
                    let command = Command { worker, fence, pid };
                    let found = match event {
                        "start" => journal.start(item, command, cursor, rates_are_sane),
                        _ => journal.items.entry(item).or_default().work(
                            command,
                            cursor,
                            number,
                            event == "stop",
                            rates_are_sane,
                        ),
                    };
                    let locate = |problem| format!("{item}: {problem}, in line {number} of the journal");
                    journal.comparisons.extend(found.into_iter().map(|(of, problem)| (of, problem.map(locate))));
                }
                _ => {}
            }
        }

        // The test ends with a planned move without faults.
        let problem = (!journal.has_handoff).then(|| "no item of the pool was handed over".into());
        journal.comparisons.push((Rule::PoolNoHandover, problem));
        journal.comparisons
    }

    fn start(&mut self, item: &'a str, command: Command<'a>, cursor: &str, rates_are_sane: bool) -> Vec<Comparison> {
        let item = self.items.entry(item).or_default();
        let previous = item.current;
        if !rates_are_sane && previous.is_some_and(|previous| command.fence < previous.fence) {
            return Vec::new();
        }
        let is_handoff = std::mem::take(&mut item.is_handed_over);
        (item.current, item.stopped_at) = (Some(command), None);
        // A worker restarts a command under the same lease, with a cursor that it may not have saved yet.
        if !is_handoff
            && previous.is_some_and(|previous| (previous.worker, previous.fence) == (command.worker, command.fence))
        {
            return Vec::new();
        }
        self.has_handoff |= is_handoff && previous.is_some_and(|previous| previous.worker != command.worker);
        let fell = previous.filter(|previous| command.fence <= previous.fence).map(|previous| {
            format!("{} got fence {} after {} had {}", command.worker, command.fence, previous.worker, previous.fence)
        });
        let wrong_cursor = item.resume(cursor).map(|problem| format!("{} received {problem}", command.worker));
        vec![(Rule::PoolFence, fell), (Rule::PoolCursor, wrong_cursor)]
    }
}

impl<'a> Item<'a> {
    fn resume(&mut self, cursor: &str) -> Option<String> {
        let line = match (cursor, self.cursors.get(cursor)) {
            ("none", _) if self.stored > 0 && self.removals == 0 => {
                return Some("no cursor, although one was saved".into());
            }
            ("none", _) => {
                self.removals -= u64::from(self.stored > 0);
                self.stored = 0;
                return None;
            }
            (_, None) => return Some(format!("the cursor {cursor}, which no command of this item has reached")),
            (_, Some(line)) => *line,
        };
        let stored = std::mem::replace(&mut self.stored, line);
        (line < stored).then(|| format!("the cursor of line {line}, although that of line {stored} was saved"))
    }

    fn work(
        &mut self,
        command: Command<'a>,
        cursor: &'a str,
        line: usize,
        is_last: bool,
        rates_are_sane: bool,
    ) -> Vec<Comparison> {
        let line = *self.cursors.entry(cursor).or_insert(line);
        let Some(other) = self.current.filter(|current| *current != command) else {
            self.stopped_at = is_last.then_some(line);
            return vec![(Rule::PoolOverlap, None)];
        };
        let overlap = format!("{} still worked after {} had started", command.worker, other.worker);
        vec![(Rule::PoolOverlap, (rates_are_sane || other.fence == command.fence).then_some(overlap))]
    }

    fn release(&mut self) {
        if let Some(line) = self.stopped_at.take() {
            (self.stored, self.is_handed_over) = (line, true);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// x hands the item to y, which restarts its command and then dies. The item is removed and added again at the end.
    const CORRECT: &str = "start a x 1 10 none; work a x 1 10 c1; work a x 1 10 c2; stop a x 1 10 c2; gossipctl: a released; \
        start a y 2 20 c2; work a y 2 20 c3; work a y 2 20 c4; start a y 2 21 c4; gossipctl: a lost: expired; \
        start a z 3 30 c3; remove a; start a x 4 11 none";

    fn problems(journal: &str, rates_are_sane: bool) -> Vec<String> {
        let found = Journal::check(journal.split("; "), rates_are_sane).into_iter();
        found.filter_map(|(_, problem)| problem).collect()
    }

    #[test]
    fn a_restarted_command_and_a_removed_item_are_no_violation() {
        assert_eq!(problems(CORRECT, true), [""; 0]);
    }

    #[test]
    fn a_release_of_a_later_lease_without_a_command_saves_no_cursor() {
        let found = |between: &str| {
            let stop = "work a x 4 11 c5; work a x 4 11 c6; stop a x 4 11 c6";
            problems(&format!("{CORRECT}; {stop}; {between}; gossipctl: a released; start a y 6 22 c5"), true).len()
        };
        assert_eq!(
            ["gossipctl: a lost: expired", "gossipctl: a acquired", "gossipctl: b acquired"].map(found),
            [0, 0, 1]
        );
    }

    #[test]
    fn beyond_the_drift_margin_only_owners_with_the_same_fence_must_not_overlap() {
        assert_eq!(problems(&format!("{CORRECT}; work a z 3 30 c5; start a z 3 31 c5"), false), [""; 0]);
        assert_eq!(problems(&format!("{CORRECT}; work a z 4 30 c5"), false).len(), 1);
    }
}
