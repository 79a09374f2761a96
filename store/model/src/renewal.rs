//! Which certificates of clients renew themselves if their issuer has not chosen.

use std::time::Duration;

/// A validity below the default of a year is deliberate. Administrators could issue themselves any certificate, so theirs
/// count from a day.
pub fn is_default(validity: Duration, is_administrator: bool) -> bool {
    let days = if is_administrator { 1 } else { 365 };
    validity >= Duration::from_secs(days * 24 * 60 * 60)
}
