//! Takes the place of `monitor::systemd`. The service manager learns at the start that the agent runs, and `kvagent wait` tells more.

use super::Health;

pub(crate) struct Notifier;

impl Notifier {
    pub(crate) fn start(_: Health) -> Self {
        Self
    }

    pub(crate) fn stopping() {}
}
