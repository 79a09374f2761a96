//! Memory and disk stay bounded while large values are overwritten, with the system's allocator.

use std::{
    fs,
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use crate::site::{Site, TIMEOUT, start};

const MEGABYTE: u64 = 1_000_000;
const HALF: Duration = Duration::from_secs(5 * 60);

#[test]
#[ignore = "nightly: ten minutes"]
fn overwriting_large_values_needs_bounded_memory_and_disk() {
    // In a process of its own, so that the memory of other tests does not count.
    let child = Command::new(std::env::current_exe().unwrap())
        .args(["churn::overwrite", "--exact", "--ignored", "--nocapture"])
        .status();
    assert!(child.unwrap().success());
}

#[tokio::test]
#[ignore = "child: of the test above"]
async fn overwrite() {
    let site = Site::new(1);
    let node = start(site.replica(0)).await;
    let client = node.client().with_timeout(TIMEOUT);
    let mut largest_folder = [0; 2];
    for largest in &mut largest_folder {
        let began = Instant::now();
        while began.elapsed() < HALF {
            for number in 0..200 {
                let mut value = vec![0_u8; 100_000];
                rand::fill(&mut value[..]);
                client.put(format!("large/{number}"), value).await.unwrap();
            }
            let (memory, folder) = (memory_bytes(), folder_bytes(&site.dir(0)));
            println!(
                "memory {} MB, folder {} MB",
                memory / MEGABYTE,
                folder / MEGABYTE
            );
            assert!(memory < 400 * MEGABYTE);
            *largest = folder.max(*largest);
        }
    }
    let [first, second] = largest_folder;
    assert!(second < first + first / 4, "{first} bytes, then {second}");
}

/// Without the program's code, which is large in the development profile.
fn memory_bytes() -> u64 {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let (_, rest) = status.split_once("RssAnon:").unwrap();
    let kibibytes: u64 = rest.split_whitespace().next().unwrap().parse().unwrap();
    kibibytes * 1024
}

/// Files come and go meanwhile.
fn folder_bytes(folder: &Path) -> u64 {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let sizes = entries.map(|entry| match entry.metadata() {
        Ok(found) if found.is_dir() => folder_bytes(&entry.path()),
        Ok(found) => found.len(),
        Err(_) => 0,
    });
    sizes.sum()
}
