//! The results of both sides in each round.

use serde::Serialize;

use super::pair::Side;

/// One figure per side and round.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Samples {
    etcd: Vec<f64>,
    holdfast: Vec<f64>,
}

impl Samples {
    /// Adds the figure of one side in a round.
    pub(crate) fn push(&mut self, side: Side, value: f64) {
        match side {
            Side::Etcd => self.etcd.push(value),
            Side::Holdfast => self.holdfast.push(value),
        }
    }

    /// The median of a side.
    pub(crate) fn median(&self, side: Side) -> f64 {
        median(match side {
            Side::Etcd => self.etcd.clone(),
            Side::Holdfast => self.holdfast.clone(),
        })
    }

    /// The maximum of each side.
    pub(crate) fn worst(&self) -> Self {
        let largest = |values: &[f64]| values.iter().copied().reduce(f64::max);
        Self {
            etcd: largest(&self.etcd).into_iter().collect(),
            holdfast: largest(&self.holdfast).into_iter().collect(),
        }
    }

    /// The median of the rounds' ratios, of Holdfast to etcd.
    pub(crate) fn ratio(&self) -> f64 {
        let pairs = self.holdfast.iter().zip(&self.etcd);
        median(pairs.map(|(ours, theirs)| ours / theirs).collect())
    }
}

/// The median; of an even number, the mean of the two in the middle.
pub(crate) fn median(mut values: Vec<f64>) -> f64 {
    values.sort_unstable_by(f64::total_cmp);
    match values.len() {
        0 => f64::NAN,
        count if count % 2 == 1 => values[count / 2],
        count => f64::midpoint(values[count / 2 - 1], values[count / 2]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ratios_compare_within_a_round() {
        let mut samples = Samples::default();
        // The speed of the machine changes between rounds. The ratio of the medians, 60 to 50, would be 1.2.
        for (etcd, holdfast) in [(100.0, 300.0), (10.0, 20.0), (50.0, 60.0)] {
            samples.push(Side::Etcd, etcd);
            samples.push(Side::Holdfast, holdfast);
        }
        assert_eq!(samples.ratio(), 2.0);
        assert_eq!(samples.median(Side::Etcd), 50.0);
        assert_eq!(median(vec![4.0, 1.0, 2.0, 3.0]), 2.5);
    }
}
