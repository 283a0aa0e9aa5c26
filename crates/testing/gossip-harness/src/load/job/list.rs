//! A job's items, and the output that shows what was processed.

use std::collections::BTreeSet;

use gossip_testkit::rng::Stream;

const ITEMS: u64 = 200;

/// The number of consecutive slow items. They keep one worker busy for long enough that idle workers split its shard.
const SLOW_ITEMS: u64 = 40;

#[derive(Debug)]
pub(super) struct List {
    pub(super) job: String,
    pub(super) items: Vec<String>,
}

impl List {
    /// Generates a list with one poison item, one item that hangs, and a series of slow items.
    pub(super) fn generate(seed: u64, job: String) -> List {
        let mut random = Stream::new(seed, &job);
        let first_slow = random.below(ITEMS - SLOW_ITEMS);
        let slow = first_slow..first_slow + SLOW_ITEMS;
        let mut others: Vec<u64> = (0..ITEMS).filter(|position| !slow.contains(position)).collect();
        random.shuffle(&mut others);
        let kind = |position: u64| match position {
            _ if position == others[0] => "poison",
            _ if position == others[1] => "hang",
            _ if slow.contains(&position) => "slow",
            _ => "item",
        };
        List { job, items: (0..ITEMS).map(|position| format!("{}-{position}", kind(position))).collect() }
    }

    /// The items that no worker can process.
    pub(super) fn bad(&self) -> Vec<String> {
        self.items.iter().filter(|item| item.starts_with("poison-") || item.starts_with("hang-")).cloned().collect()
    }

    /// The items of this job in the workers' output.
    pub(super) fn processed(&self, output: &str) -> Vec<String> {
        self.records(output).map(|(_, item)| item.to_owned()).collect()
    }

    /// The number of distinct items of this job in result files, which have binary data between the outputs.
    pub(super) fn count_stored(&self, contents: &str) -> usize {
        let prefix = format!("processed {} ", self.job);
        let records = contents.lines().filter_map(|line| line.split_once(&prefix)?.1.split_once(' '));
        records.map(|(_, item)| item).collect::<BTreeSet<_>>().len()
    }

    /// Whether the slow items ran in more than one shard.
    pub(super) fn was_split(&self, output: &str) -> bool {
        let slow = self.records(output).filter(|(_, item)| item.starts_with("slow-"));
        slow.map(|(shard, _)| shard).collect::<BTreeSet<_>>().len() > 1
    }

    pub(super) fn reached_broken_worker(&self, output: &str) -> bool {
        let message = format!("disk full in {}", self.job);
        output.lines().any(|line| line.ends_with(&message))
    }

    /// The shard and item of each successful command.
    fn records<'a>(&self, output: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
        let prefix = format!("processed {} ", self.job);
        output.lines().filter_map(move |line| line.strip_prefix(&prefix)?.split_once(' '))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_output_of_this_job_counts() {
        let list = List::generate(7, "job-1".into());
        assert_eq!(list.bad().len(), 2);
        let output = "processed job-1 a slow-1\nprocessed job-10 a~0 slow-2\ndisk full in job-10\n";
        assert_eq!(list.processed(output), ["slow-1"]);
        assert!(!list.was_split(output) && !list.reached_broken_worker(output));
        let output = format!("{output}processed job-1 a~0 slow-2\ndisk full in job-1\n");
        assert!(list.was_split(&output) && list.reached_broken_worker(&output));
        assert_eq!(list.count_stored(&output.repeat(2).replace("processed", "\0processed")), 2);
    }
}
