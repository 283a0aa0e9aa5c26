//! Reduces a failing run to the faults and operations that cause the failure.
//!
//! Each part of the simulation has its own random stream, so omitting one event rarely changes the others. A smaller
//! run is accepted if it violates the same rule.

use crate::faults::schedule;
use crate::invariants::{Rule, Violation};
use crate::run::{Cut, Plan, run};

/// The smallest plan found that violates the same rule, or `None` if the plan violates none.
pub fn shrink(plan: &Plan) -> Option<(Plan, Violation)> {
    let violation = run(plan).violation?;
    let mut best = Best { plan: plan.clone(), violation };
    best.omit_fault_kinds();
    best.omit_faults();
    best.reduce_load();
    best.omit_faults();
    best.omit_operations();
    Some((best.plan, best.violation))
}

struct Best {
    plan: Plan,
    violation: Violation,
}

impl Best {
    fn rule(&self) -> Rule {
        self.violation.rule
    }

    /// Keeps `plan` if it violates the same rule.
    fn try_plan(&mut self, plan: Plan) -> bool {
        match run(&plan).violation {
            Some(violation) if violation.rule == self.rule() => {
                self.plan = plan;
                self.violation = violation;
                true
            }
            _ => false,
        }
    }

    fn omit_fault_kinds(&mut self) {
        let kinds = self.plan.options().faults;
        for fault in kinds.iter() {
            let mut plan = self.plan.clone();
            plan.cut.kinds = plan.cut.kinds.with(fault);
            self.try_plan(plan);
        }
    }

    /// Omits scheduled faults.
    fn omit_faults(&mut self) {
        let drawn = schedule::draw(&self.plan.drawn());
        let kinds = self.plan.cut.kinds;
        let numbers: Vec<usize> = (0..drawn.len()).filter(|&number| !drawn[number].is_among(kinds)).collect();
        self.omit(&numbers, |cut| &mut cut.faults);
    }

    /// Omits worker operations until no single one can be omitted.
    fn omit_operations(&mut self) {
        loop {
            let before = self.plan.cut.operations.len();
            // Try the latest operations first, because they are rarely needed.
            let mut begun = run(&self.plan).begun;
            begun.reverse();
            self.omit(&begun, |cut| &mut cut.operations);
            if self.plan.cut.operations.len() == before {
                return;
            }
        }
    }

    /// Omits the elements of `all` that the failure does not need, in chunks of decreasing size.
    fn omit<T: Copy + Ord>(&mut self, all: &[T], list: fn(&mut Cut) -> &mut Vec<T>) {
        let mut chunk = all.len().div_ceil(2).max(1);
        loop {
            for group in all.chunks(chunk) {
                let mut plan = self.plan.clone();
                let cut = list(&mut plan.cut);
                let new: Vec<T> = group.iter().copied().filter(|one| !cut.contains(one)).collect();
                if !new.is_empty() {
                    cut.extend(new);
                    cut.sort_unstable();
                    self.try_plan(plan);
                }
            }
            if chunk == 1 {
                return;
            }
            chunk = chunk.div_ceil(2);
        }
    }

    fn reduce_load(&mut self) {
        let options = self.plan.options();
        for workers in [1, 2, 3, options.workers / 2].into_iter().filter(|&workers| workers < options.workers) {
            let mut plan = self.plan.clone();
            plan.cut.workers = Some(workers);
            if self.try_plan(plan) {
                break;
            }
        }
        let mut steps = self.plan.options().steps.min(10_000);
        while steps > 1 {
            let mut plan = self.plan.clone();
            plan.cut.steps = Some(steps * 3 / 4);
            if !self.try_plan(plan) {
                break;
            }
            steps = steps * 3 / 4;
        }
    }
}
