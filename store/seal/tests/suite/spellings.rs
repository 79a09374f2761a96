//! The characters around a secret are no part of it, and what earlier releases have made of them still opens their files.

use holdfast_seal::{RecoveryKey, share, spelling};
use proptest::prelude::*;

proptest! {
    #[test]
    fn every_spelling_gives_the_same_secret_and_those_of_earlier_releases(
        secret in "[a-f]{3}[0-9]{3}uvwxyz[ a-z]{20}[!-~]",
        before in "\u{feff}?[ \t\r\n]{0,2}",
        after in "[ \t\r\n]{0,3}",
    ) {
        let given = format!("{before}{secret}{after}");
        prop_assert_eq!(spelling::trimmed(&given), &secret);

        let all = spelling::all(given.as_bytes());
        let all = Vec::from_iter(all.iter().map(|it| it.expose_text().unwrap()));
        prop_assert_eq!(all[0], &secret);
        let from_descriptor = given.strip_suffix('\n').unwrap_or(&given);
        let from_descriptor = from_descriptor.strip_suffix('\r').unwrap_or(from_descriptor);
        for earlier in [&given, from_descriptor, given.trim_end_matches(['\r', '\n'])] {
            prop_assert!(all.contains(&earlier));
        }
        prop_assert!(all.iter().all(|it| spelling::trimmed(it) == secret));

        let from_file = RecoveryKey::of_texts(&share::entries(given.as_bytes()), |_, _| ());
        prop_assert_eq!(from_file.unwrap().set(), RecoveryKey::of_secret(&secret).unwrap().set());
    }
}
