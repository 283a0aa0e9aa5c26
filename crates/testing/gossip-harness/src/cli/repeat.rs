//! `gossip-verify test --repeat`: runs one seed several times, because timing decides whether some bugs appear.

use anyhow::Result;
use gossip_check::judge::Validity;
use gossip_check::report::{stderr, stdout};
use tokio::sync::watch;

use super::options::Spec;
use super::{one, print_outcome};
use crate::run::progress::Progress;

/// Makes every run, even after a failure, and returns the exit code of the worst.
pub(super) async fn run(spec: &Spec, times: u32, stop: watch::Receiver<bool>) -> Result<u8> {
    let mut verdicts = Vec::new();
    for _ in (0..times).take_while(|_| !*stop.borrow()) {
        match one(spec.clone(), stop.clone(), &Progress::new()).await {
            Ok(outcome) => {
                print_outcome(&outcome);
                verdicts.push(outcome.result.verdict);
            }
            Err(error) if verdicts.is_empty() => return Err(error),
            // A harness error must not hide an earlier failure.
            Err(error) => {
                stderr::line(format_args!("gossip-verify: {error:#}"));
                verdicts.push(Validity::Unknown);
            }
        }
    }
    let (line, worst) = summary(&verdicts, times as usize);
    stdout::line(format_args!("\nSeed {}: {line}", spec.seed));
    Ok(worst.exit_code())
}

fn summary(verdicts: &[Validity], planned: usize) -> (String, Validity) {
    let count = |wanted| verdicts.iter().filter(|verdict| **verdict == wanted).count();
    let [failed, unknown] = [Validity::False, Validity::Unknown].map(count);
    let mut line = format!("{failed} of {} runs failed, {unknown} unknown", verdicts.len());
    let mut worst = Validity::merge(verdicts.iter().copied());
    if verdicts.len() < planned {
        line += &format!("; interrupted before the other {}", planned - verdicts.len());
        worst = Validity::merge([worst, Validity::Unknown]);
    }
    (line, worst)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_series_of_passes_is_valid() {
        use Validity::{False, True, Unknown};
        assert_eq!(summary(&[True, True], 2).1, True);
        assert_eq!(summary(&[True], 2).1, Unknown);
        assert_eq!(summary(&[False, Unknown, True], 3), ("1 of 3 runs failed, 1 unknown".into(), False));
    }
}
