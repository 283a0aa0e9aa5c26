//! Replaces `jepsen/gossip-rs/bin/run`, which needs containers. It returns prepared result files and exit codes.

use gossip_check::judge::Validity;
use gossip_testkit::mutants::Planted;
use gossip_testkit::record::result::RunResult;

use crate::checkout::Checkout;

/// Runs the next prepared script for `WORKLOAD.NEMESIS.MUTANT`, and logs its arguments in `calls`. A batch does so for
/// each line, and logs its cluster in `batches`. In a script, `$$` is the process that stands for the JVM.
const RUN: &str = r#"
run() {
    echo "$*" >>calls
    while [[ $# -gt 0 ]]; do
        case $1 in
            --workload) workload=$2 ;;
            --nemesis) nemesis=$2 ;;
            --mutant) mutant=$2 ;;
            --test) workload=analyze result=jepsen/gossip-rs/$2/result.json ;;
            --result-file) result=jepsen/gossip-rs/$2 ;;
        esac
        shift
    done
    shopt -s nullglob
    answers=(answers/"$workload.$nemesis.$mutant"/* answers/default/*)
    answer=$(<"${answers[0]}")
    [[ ${answers[1]%/*} != "${answers[0]%/*}" ]] || rm "${answers[0]}"
    eval "$answer"
}
[[ $1 == batch ]] || { run "$@"; exit; }
echo "$GOSSIP_CLUSTER" >>batches
echo 'batch: ready'
while read -ra words; do
    (run "${words[@]}")
    echo "batch: exit $?"
done
"#;

pub(crate) fn checkout() -> Checkout {
    let checkout = Checkout::new();
    checkout.script("jepsen/gossip-rs/bin/run", RUN);
    checkout.script("docker/programs", "cargo build >&2 && echo target/release");
    checkout.script("docker/compose", "echo openjdk 21.0");
    checkout.write("jepsen/gossip-rs/store/run/report.txt", "a report");
    checkout.write("jepsen/gossip-rs/store/run/test.jepsen", "a history");
    checkout.write("answers/default/0", &answer(&result(Validity::True), 0));
    checkout
}

/// Sets the stub's results for consecutive runs of `WORKLOAD.NEMESIS.MUTANT`. The last one repeats.
pub(crate) fn prepare(checkout: &Checkout, run: &str, answers: &[String]) {
    for (number, answer) in answers.iter().enumerate() {
        checkout.write(&format!("answers/{run}/{number}"), answer);
    }
}

/// How many runs had this text in their arguments.
pub(crate) fn calls(checkout: &Checkout, text: &str) -> usize {
    checkout.read("calls").lines().filter(|line| line.contains(text)).count()
}

pub(crate) fn result(verdict: Validity) -> RunResult {
    RunResult {
        events: Default::default(),
        coverage: Default::default(),
        verdict,
        workload: String::new(),
        nemesis: String::new(),
        nodes: 3,
        seed: 1,
        reproduction: String::new(),
        violated: Vec::new(),
        failed_checkers: Vec::new(),
        failed_properties: Vec::new(),
        checks: [("S1".into(), 12), ("G1".into(), 0)].into(),
        reasons: Vec::new(),
        longest_outage_s: None,
        longest_healthy_outage_s: None,
        passed_checks: Default::default(),
        faults: Default::default(),
        substitutes: Default::default(),
        violated_by_checker: Default::default(),
        unexplained: Vec::new(),
        retryable: false,
        folder: Some("store/run".into()),
    }
}

pub(crate) fn answer(result: &RunResult, exit: u8) -> String {
    format!("printf %s '{}' >\"$result\"; exit {exit}", result.to_json().expect("JSON").replace('\'', r"'\''"))
}

pub(crate) fn pass() -> String {
    answer(&result(Validity::True), 0)
}

pub(crate) fn violation(ids: &[&str]) -> String {
    answer(&RunResult { violated: ids.iter().map(|&id| id.into()).collect(), ..result(Validity::False) }, 1)
}

/// The result of a run that catches this bug.
pub(crate) fn caught(bug: &Planted) -> String {
    let violated = bug.expected().take(1).map(Into::into).collect();
    let failed_properties = bug.property.map(str::to_owned).into_iter().collect();
    let violated_by_checker =
        bug.checkers.iter().map(|&(checker, id)| (checker.into(), vec![id.id().into()])).collect();
    answer(&RunResult { violated, failed_properties, violated_by_checker, ..result(Validity::False) }, 1)
}

/// A run with too little evidence.
pub(crate) fn unknown(reason: &str, exit: u8) -> String {
    answer(&RunResult { reasons: vec![reason.into()], retryable: true, ..result(Validity::Unknown) }, exit)
}

pub(crate) fn unexplained(reason: &str, exit: u8) -> String {
    let reasons = vec![reason.to_owned()];
    answer(&RunResult { unexplained: reasons.clone(), reasons, ..result(Validity::Unknown) }, exit)
}

pub(crate) fn harness_failure() -> String {
    answer(&RunResult { reasons: vec!["SSH timed out".into()], retryable: true, ..result(Validity::Unknown) }, 255)
}
