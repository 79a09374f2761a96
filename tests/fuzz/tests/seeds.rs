//! Runs each target with the seeds in `corpus/`, with damaged seeds and with random bytes.

#![allow(clippy::unwrap_used, reason = "a test says so by failing")]

use std::{fs, path::PathBuf};

use holdfast_fuzz::{TARGETS, target};
use proptest::{prelude::*, test_runner::RngSeed};

#[test]
fn valid_seeds_are_accepted_and_others_refused() {
    for (target, run) in TARGETS {
        let seeds = seeds(target);
        assert!(!seeds.is_empty(), "{target}");
        for (name, bytes) in seeds {
            let taken = run(&bytes);
            assert_eq!(taken, name.starts_with("good-"), "{target}: {name}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(100) })]

    /// An incomplete paste or a typing error is detected by the checksum.
    #[test]
    fn a_token_with_one_byte_changed_is_refused(at: prop::sample::Index, to: u8) {
        for (name, bytes) in seeds("token") {
            let mut changed = bytes.clone();
            let place = at.index(bytes.len().max(1));
            if name.starts_with("good-") {
                changed[place] = to;
                let same = String::from_utf8_lossy(&changed).trim() == String::from_utf8_lossy(&bytes).trim();
                prop_assert!(same || !target("token")(&changed), "{name}");
            }
        }
    }

    /// Input with a correct checksum is parsed or refused, without a panic.
    #[test]
    fn damaged_and_random_input_causes_no_panic(
        which: prop::sample::Index,
        at: prop::sample::Index,
        length in 0..40_usize,
        junk in prop::collection::vec(any::<u8>(), 0..300),
    ) {
        for (target, run) in TARGETS {
            run(&junk);
            let seeds = seeds(target);
            let (_, seed) = &seeds[which.index(seeds.len())];
            let place = at.index(seed.len() + 1);
            let end = (place + length).min(seed.len());
            let spliced = [&seed[..place], &junk, &seed[end..]].concat();
            run(&spliced);
        }
    }
}

fn seeds(target: &str) -> Vec<(String, Vec<u8>)> {
    let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR"))
        .join("corpus")
        .join(target);
    let mut seeds: Vec<_> = fs::read_dir(folder)
        .unwrap()
        .map(|file| {
            let file = file.unwrap();
            let name = file.file_name().into_string().unwrap();
            (name, fs::read(file.path()).unwrap())
        })
        .collect();
    seeds.sort();
    seeds
}
