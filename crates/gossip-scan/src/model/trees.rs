//! Evaluates the gradient-boosted decision trees in `model/`.
//!
//! A file's first line lists the features. Each further line is a tree in preorder: `FEATURE:THRESHOLD` is a split whose
//! first subtree takes the values up to the threshold, and a single number is a leaf. The leaves add up to the log-odds.
//! All numbers are integers, which are quick to parse: thresholds are in 64ths, and leaves in thousandths.

use super::Features;
use std::sync::LazyLock;

const STRICT_SOURCE: &str = include_str!("../../model/strict.txt");
const LENIENT_SOURCE: &str = include_str!("../../model/lenient.txt");

/// Most candidates are clearly not secrets. Evaluation stops when the log-odds are below `CUTOFF` (under 2 %) after a multiple of
/// `STAGE` trees.
const STAGE: usize = 10;
pub(super) const CUTOFF: i32 = -4000;

/// Accepts values that look like real secrets.
pub(super) static STRICT: LazyLock<Trees> = LazyLock::new(|| Trees::new(STRICT_SOURCE));
/// Also accepts weak and made-up values that are used as credentials.
pub(super) static LENIENT: LazyLock<Trees> = LazyLock::new(|| Trees::new(LENIENT_SOURCE));

#[derive(Debug)]
pub(super) struct Trees(Vec<Vec<Node>>);

impl Trees {
    fn new(source: &str) -> Self {
        Self(source.lines().skip(1).map(parse).collect())
    }

    /// In thousandths.
    pub(super) fn log_odds(&self, features: &Features) -> i32 {
        let mut thousandths = 0;
        for stage in self.0.chunks(STAGE) {
            thousandths += stage.iter().map(|tree| evaluate(tree, &features.values)).sum::<i32>();
            if thousandths < CUTOFF {
                break;
            }
        }
        thousandths
    }
}

/// The probability for log-odds in thousandths, rounded down.
pub(super) fn percent(log_odds: i32) -> u8 {
    (100.0 / (1.0 + (-f64::from(log_odds) / 1000.0).exp())) as u8
}

#[derive(Clone, Copy, Debug)]
enum Node {
    /// The first subtree follows directly, and the second starts at `second`.
    Split {
        feature: u16,
        threshold: f32,
        second: u16,
    },
    Leaf(i32),
}

fn parse(line: &str) -> Vec<Node> {
    let mut nodes = Vec::new();
    let mut incomplete = Vec::new();
    for word in line.split(' ') {
        if let Some((feature, threshold)) = word.split_once(':') {
            incomplete.push(nodes.len());
            let feature = feature.parse().expect("the built-in model is valid");
            nodes.push(Node::Split { feature, threshold: number(threshold) as f32 / 64.0, second: 0 });
        } else {
            nodes.push(Node::Leaf(number(word)));
            let next = nodes.len() as u16;
            if let Some(Node::Split { second, .. }) = incomplete.pop().map(|index| &mut nodes[index]) {
                *second = next;
            }
        }
    }
    nodes
}

fn number(word: &str) -> i32 {
    word.parse().expect("the built-in model is valid")
}

fn evaluate(tree: &[Node], features: &[f32]) -> i32 {
    let mut index = 0;
    loop {
        match tree[index] {
            Node::Leaf(value) => return value,
            Node::Split { feature, threshold, .. } if features[usize::from(feature)] <= threshold => index += 1,
            Node::Split { second, .. } => index = usize::from(second),
        }
    }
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
        let tree = parse("0:64 1:320 10 20 1:448 30 40");
        let leaves = [[1.0, 5.0], [0.0, 6.0], [2.0, 7.0], [2.0, 8.0]].map(|features| evaluate(&tree, &features));
        assert_eq!(leaves, [10, 20, 30, 40]);
    }
}
