//! People and package managers tell releases apart by their versions.

use holdfast_model::version::NUMBER;
use holdfast_tests::releases::Release;

#[test]
fn the_version_is_higher_than_that_of_every_release() {
    for release in Release::all() {
        let released = release.version();
        assert!(
            numbers(NUMBER) > numbers(&released),
            "{} was released as {released}; raise the version in Cargo.toml",
            release.0
        );
    }
}

fn numbers(version: &str) -> Vec<u32> {
    let parts = version.split(['.', '-']).take(3);
    parts.map(|part| part.parse().unwrap()).collect()
}
