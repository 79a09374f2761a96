//! libFuzzer with the target that `HOLDFAST_FUZZ_TARGET` names.

#![no_main]

use std::{env, sync::LazyLock};

use holdfast_fuzz::{Target, target};

static TARGET: LazyLock<Target> =
    LazyLock::new(|| target(&env::var("HOLDFAST_FUZZ_TARGET").unwrap_or_default()));

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    TARGET(data);
});
