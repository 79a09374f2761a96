//! The common rhythm of periodic tasks. Waking up costs an idle node more than the work of its tasks.

use std::{sync::LazyLock, time::Duration};

use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};

/// Ticks at once, and then together with the other tasks.
pub fn ticks(period: Duration) -> Interval {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    let mut ticks = interval_at(*START, period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    ticks
}
