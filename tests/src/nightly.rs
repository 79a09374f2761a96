//! Long versions of the tests: `HOLDFAST_NIGHTLY=1`, as `.ci/nightly` sets it.

/// Whether the long versions run.
pub fn is_on() -> bool {
    std::env::var_os("HOLDFAST_NIGHTLY").is_some_and(|value| value == "1")
}

/// How many rounds to do: `short` in a normal run, `long` in a nightly one.
pub fn or<T>(short: T, long: T) -> T {
    if is_on() { long } else { short }
}
