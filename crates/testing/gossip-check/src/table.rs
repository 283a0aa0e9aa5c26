//! The table of checks. It shows that each rule of a tier can fail, and that no excuse is longer than it should be.
//!
//! A row has a defect that must fail one rule, and a control that must not. A row of a bound or an excuse has the same
//! defect in two sizes: just within what is allowed, and just beyond it. It states these sizes as numbers, so that it
//! fails if the excuse changes. Each tier's test adds its own rows.

use std::any::type_name;
use std::collections::BTreeSet;
use std::fmt::Debug;

/// One tier's part of the table. Each row runs when it is added.
#[derive(Debug)]
#[must_use = "`finish` reports the failures"]
pub struct Table {
    without_row: BTreeSet<String>,
    rows: usize,
    failures: Vec<String>,
}

/// For example `Excuse::SilentNode`, with the name of its crate.
fn name<T: Debug>(value: &T) -> String {
    let path = type_name::<T>();
    let (package, _) = path.split_once("::").unwrap_or_default();
    let (_, kind) = path.rsplit_once("::").unwrap_or_default();
    format!("{package} {kind}::{value:?}")
}

impl Table {
    /// A table that needs a row for each of these rules.
    pub fn new(rules: &[impl Debug]) -> Self {
        Table { without_row: BTreeSet::new(), rows: 0, failures: Vec::new() }.requiring(rules)
    }

    /// Also requires a row for each of these bounds or excuses.
    pub fn requiring(mut self, values: &[impl Debug]) -> Self {
        self.without_row.extend(values.iter().map(name));
        self
    }

    /// Adds a row for a rule. `failed` returns the rules that fail with the defect (`true`), or without it.
    pub fn rule<Rule: Debug + PartialEq>(&mut self, rule: Rule, failed: impl Fn(bool) -> Vec<Rule>) {
        self.add(&name(&rule), &rule, &failed(false), &failed(true));
    }

    /// Adds a row for a bound or an excuse. `failed` returns the rules that fail with a defect of the given size.
    pub fn limit<Rule: Debug + PartialEq>(
        &mut self,
        limit: impl Debug,
        rule: Rule,
        [within, beyond]: [u64; 2],
        failed: impl Fn(u64) -> Vec<Rule>,
    ) {
        self.without_row.remove(&name(&limit));
        let title = format!("{}, from {within} to {beyond}", name(&limit));
        self.add(&title, &rule, &failed(within), &failed(beyond));
    }

    fn add<Rule: Debug + PartialEq>(&mut self, title: &str, rule: &Rule, of_control: &[Rule], of_defect: &[Rule]) {
        self.without_row.remove(&name(rule));
        self.rows += 1;

        if of_control.contains(rule) {
            self.failures.push(format!("{title}: the control fails {rule:?}"));
        }
        if !of_defect.contains(rule) {
            self.failures.push(format!("{title}: the defect passes {rule:?}, and fails {of_defect:?}"));
        }
    }

    /// Returns the number of rows.
    ///
    /// # Errors
    ///
    /// One line for each row that has failed, and for each rule, bound or excuse without a row.
    pub fn finish(mut self) -> Result<usize, String> {
        self.failures.extend(self.without_row.iter().map(|name| format!("{name} has no row")));
        if self.failures.is_empty() {
            return Ok(self.rows);
        }
        Err(format!("{}\nSee the table of checks in docs/internals/test-suite.md.", self.failures.join("\n")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq)]
    enum Rule {
        Late,
        Lost,
    }

    #[derive(Debug)]
    struct Slack;

    fn with_slack(slack: u64) -> Result<usize, String> {
        let mut table = Table::new(&[Rule::Late]).requiring(&[Slack]);
        table.limit(Slack, Rule::Late, [9, 11], |delay| Vec::from_iter((delay > slack).then_some(Rule::Late)));
        table.finish()
    }

    #[test]
    fn a_row_fails_if_its_excuse_grows_or_shrinks() {
        assert_eq!(with_slack(10), Ok(1));
        assert!(with_slack(20).unwrap_err().contains("the defect passes Late"));
        assert!(with_slack(5).unwrap_err().contains("the control fails Late"));
    }

    #[test]
    fn another_rule_does_not_count() {
        let mut table = Table::new(&[Rule::Late]);
        table.rule(Rule::Late, |has_defect| Vec::from_iter(has_defect.then_some(Rule::Lost)));
        assert!(table.finish().unwrap_err().contains("the defect passes Late, and fails [Lost]"));
    }

    #[test]
    fn each_rule_and_excuse_needs_a_row() {
        let error = Table::new(&[Rule::Lost]).requiring(&[Slack]).finish().unwrap_err();
        assert!(error.starts_with("gossip_check Rule::Lost has no row\ngossip_check Slack::Slack has no row\n"));
    }
}
