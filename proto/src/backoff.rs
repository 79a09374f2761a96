//! Pauses between attempts.

use std::time::Duration;

/// Pauses that double from `first` up to `longest`.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    first: Duration,
    longest: Duration,
}

impl Backoff {
    /// Creates a backoff.
    pub const fn new(first: Duration, longest: Duration) -> Self {
        Self { first, longest }
    }

    /// Creates a backoff from milliseconds.
    pub const fn from_millis(first: u64, longest: u64) -> Self {
        Self::new(Duration::from_millis(first), Duration::from_millis(longest))
    }

    /// The pause after so many earlier ones.
    pub fn pause(self, earlier: u32) -> Duration {
        let factor = 2_u32.saturating_pow(earlier);
        self.first.saturating_mul(factor).min(self.longest)
    }

    /// All pauses, without an end.
    pub fn pauses(self) -> impl FnMut() -> Duration {
        let mut earlier = 0_u32;
        move || {
            let pause = self.pause(earlier);
            earlier = earlier.saturating_add(1);
            pause
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_longest() {
        let backoff = Backoff::from_millis(20, 100);
        let mut next = backoff.pauses();
        assert_eq!([(); 5].map(|()| next().as_millis()), [20, 40, 80, 100, 100]);
        assert_eq!(backoff.pause(u32::MAX), Duration::from_millis(100));
    }
}
