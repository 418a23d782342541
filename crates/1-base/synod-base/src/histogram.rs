//! Estimates quantiles from the buckets of a histogram.

/// Interpolates linearly within a bucket. `buckets` has ascending upper bounds, each with its cumulative
/// count, and `share` is from 0 to 1. `None` if that share contains no observation.
pub fn quantile(buckets: &[(f64, f64)], share: f64) -> Option<f64> {
    let rank = Some(buckets.last()?.1 * share).filter(|rank| *rank > 0.0)?;
    let index = buckets.iter().position(|(_, count)| *count >= rank)?;
    let (low, below) = index.checked_sub(1).map_or((0.0, 0.0), |before| buckets[before]);
    let (high, count) = buckets[index];
    Some(low + (high - low) * (rank - below) / (count - below))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quantile_is_interpolated_within_its_bucket() {
        let buckets = [(1.0, 2.0), (2.0, 2.0), (4.0, 6.0), (f64::INFINITY, 8.0)];
        let found = [0.125, 0.25, 0.5, 1.0].map(|share| quantile(&buckets, share));
        assert_eq!(found, [0.5, 1.0, 3.0, f64::INFINITY].map(Some));
        assert_eq!((quantile(&[], 0.5), quantile(&[(1.0, 0.0)], 0.5)), (None, None));
    }
}
