//! The history as a doubly linked list of invocations and responses in real-time order.
//! Operations can be unlinked (lifted) and relinked in constant time, in LIFO order.

use super::Entry;

/// A list position. For `n` operations, `i` is the invocation of operation `i`, and `n + i` is its response.
pub(super) type Position = usize;

#[derive(Debug)]
pub(super) struct Events {
    operations: usize,
    next: Vec<u32>,
    previous: Vec<u32>,
    /// The real-time rank of each operation's response, or zero if it has none.
    rank: Vec<u32>,
    unanswered: Vec<bool>,
    /// The number of responses still in the list.
    answers: usize,
}

impl Events {
    pub(super) fn new<I, O>(entries: &[Entry<I, O>]) -> Self {
        let n = entries.len();
        assert!(n < u32::MAX as usize / 2, "too many operations");

        let mut order: Vec<(u64, bool, usize)> = Vec::with_capacity(2 * n);
        for (i, entry) in entries.iter().enumerate() {
            order.push((entry.invoked, false, i));
            if let Some(answered) = entry.answered {
                assert!(entry.invoked <= answered, "operation {i} is answered before it is invoked");
                order.push((answered, true, n + i));
            }
        }
        // At equal times, invocations sort before responses, so those operations count as concurrent.
        order.sort_unstable();

        let mut events = Self {
            operations: n,
            next: vec![0; 2 * n + 1],
            previous: vec![0; 2 * n + 1],
            rank: vec![0; n],
            unanswered: entries.iter().map(|e| e.answered.is_none()).collect(),
            answers: 0,
        };

        let mut last = events.head();
        for (_, is_answer, position) in order {
            events.link(last, position);
            last = position;
            if is_answer {
                events.answers += 1;
                events.rank[position - n] = events.answers as u32;
            }
        }
        events.link(last, events.head());
        events
    }

    fn link(&mut self, before: Position, after: Position) {
        self.next[before] = after as u32;
        self.previous[after] = before as u32;
    }

    /// The sentinel before the first event and after the last.
    pub(super) fn head(&self) -> Position {
        2 * self.operations
    }

    pub(super) fn first(&self) -> Position {
        self.next(self.head())
    }

    pub(super) fn next(&self, position: Position) -> Position {
        self.next[position] as usize
    }

    /// Whether this position is an invocation.
    pub(super) fn is_invocation(&self, position: Position) -> bool {
        position < self.operations
    }

    /// The operation whose response is at this position, or `None` for the sentinel.
    pub(super) fn answered(&self, position: Position) -> Option<usize> {
        position.checked_sub(self.operations).filter(|op| *op < self.operations)
    }

    /// The real-time rank of an operation's response, from 1.
    pub(super) fn rank(&self, operation: usize) -> u32 {
        self.rank[operation]
    }

    /// Whether every completed operation has been unlinked from the list.
    pub(super) fn all_answers_lifted(&self) -> bool {
        self.answers == 0
    }

    pub(super) fn lift(&mut self, operation: usize) {
        self.unlink(operation);
        if !self.unanswered[operation] {
            self.unlink(self.operations + operation);
            self.answers -= 1;
        }
    }

    pub(super) fn put_back(&mut self, operation: usize) {
        if !self.unanswered[operation] {
            self.relink(self.operations + operation);
            self.answers += 1;
        }
        self.relink(operation);
    }

    fn unlink(&mut self, position: Position) {
        let before = self.previous[position];
        let after = self.next[position];
        self.next[before as usize] = after;
        self.previous[after as usize] = before;
    }

    fn relink(&mut self, position: Position) {
        let before = self.previous[position];
        let after = self.next[position];
        self.next[before as usize] = position as u32;
        self.previous[after as usize] = position as u32;
    }
}
