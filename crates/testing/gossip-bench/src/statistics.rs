//! Summaries of measurements.

/// The middle sample, or the greater of the two middle ones.
///
/// # Panics
/// There are no samples, or one is not a number.
pub(crate) fn median<T: Copy + PartialOrd>(samples: &[T]) -> T {
    let mut sorted = samples.to_vec();
    sorted.sort_by(|a, b| a.partial_cmp(b).expect("a measurement is a number"));
    sorted[sorted.len() / 2]
}
