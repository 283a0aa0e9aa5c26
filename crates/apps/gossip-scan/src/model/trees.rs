//! Evaluates the gradient-boosted decision trees in `model/`.
//!
//! A file's first line lists the features. Each further line is a tree in preorder: `FEATURE:THRESHOLD` is a split whose
//! first subtree takes the values up to the threshold, and a single number is a leaf. The leaves add up to the log-odds.
//! All numbers are integers, which are quick to parse: thresholds are in 64ths, and leaves in thousandths.

use super::Features;
use std::sync::LazyLock;

const STRICT_SOURCE: &str = include_str!("../../model/strict.txt");
const LENIENT_SOURCE: &str = include_str!("../../model/lenient.txt");

/// This many trees are evaluated in an interleaved loop without branches, because their splits are unpredictable.
const STAGE: usize = 10;
/// Most candidates are clearly not secrets. Evaluation stops when the log-odds are below this (under 2 %) after a stage.
pub(super) const CUTOFF: i32 = -4000;

/// Accepts values that look like real secrets.
pub(super) static STRICT: LazyLock<Trees> = LazyLock::new(|| Trees::new(STRICT_SOURCE));
/// Also accepts weak and made-up values that are used as credentials.
pub(super) static LENIENT: LazyLock<Trees> = LazyLock::new(|| Trees::new(LENIENT_SOURCE));

#[derive(Debug, Default)]
pub(super) struct Trees {
    nodes: Vec<Node>,
    roots: Vec<u16>,
}

#[derive(Clone, Copy, Debug)]
struct Node {
    /// The threshold of a split, or the value of a leaf.
    number: f32,
    feature: u8,
    /// Both children of a leaf are the leaf itself.
    children: [u16; 2],
}

impl Trees {
    fn new(source: &str) -> Self {
        let mut this = Self::default();
        source.lines().skip(1).for_each(|line| this.add(line));
        assert!(this.roots.len().is_multiple_of(STAGE) && this.nodes.len() <= usize::from(u16::MAX));
        this
    }

    fn add(&mut self, line: &str) {
        let number = |word: &str| word.parse::<i32>().expect("the built-in model is valid") as f32;
        self.roots.push(self.nodes.len() as u16);
        let mut incomplete = Vec::new();
        for word in line.split(' ') {
            let index = self.nodes.len() as u16;
            if let Some((feature, threshold)) = word.split_once(':') {
                incomplete.push(self.nodes.len());
                let feature = feature.parse().expect("the built-in model has at most 256 features");
                self.nodes.push(Node { number: number(threshold) / 64.0, feature, children: [index + 1; 2] });
            } else {
                self.nodes.push(Node { number: number(word), feature: 0, children: [index; 2] });
                if let Some(split) = incomplete.pop() {
                    self.nodes[split].children[1] = index + 1;
                }
            }
        }
    }

    /// In thousandths.
    pub(super) fn log_odds(&self, features: &Features) -> i32 {
        let mut values = [0.0; 256];
        values[..features.values.len()].copy_from_slice(&features.values);
        let mut sum = 0;
        for roots in self.roots.as_chunks().0 {
            sum += self.stage(*roots, &values);
            if sum < CUTOFF {
                break;
            }
        }
        sum
    }

    fn stage(&self, mut indexes: [u16; STAGE], values: &[f32; 256]) -> i32 {
        let mut has_moved = true;
        while std::mem::take(&mut has_moved) {
            for index in &mut indexes {
                let node = &self.nodes[usize::from(*index)];
                let next = node.children[usize::from(values[usize::from(node.feature)] > node.number)];
                has_moved |= std::mem::replace(index, next) != next;
            }
        }
        indexes.iter().map(|index| self.nodes[usize::from(*index)].number as i32).sum()
    }
}

/// The probability for log-odds in thousandths, rounded down.
pub(super) fn percent(log_odds: i32) -> u8 {
    (100.0 / (1.0 + (-f64::from(log_odds) / 1000.0).exp())) as u8
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_model_was_trained_on_the_current_features() {
        for source in [STRICT_SOURCE, LENIENT_SOURCE] {
            assert_eq!(source.lines().next(), Some(Features::names().join(" ").as_str()), "retrain the model");
        }
    }

    #[test]
    fn a_tree_is_read_in_preorder() {
        let trees = Trees::new(&format!("a b\n0:64 1:320 10 20 1:448 30 40\n{}", "1\n".repeat(STAGE - 1)));
        let sum = |[a, b]: [f32; 2]| {
            let values = std::array::from_fn(|feature| if feature == 0 { a } else { b });
            trees.stage(trees.roots.as_chunks().0[0], &values)
        };
        assert_eq!([[1.0, 5.0], [0.0, 6.0], [2.0, 7.0], [2.0, 8.0]].map(sum), [19, 29, 39, 49]);
    }
}
