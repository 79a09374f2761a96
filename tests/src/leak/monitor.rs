//! Searches the arguments, environments and network packets of running programs.

use std::{
    collections::{BTreeSet, HashMap},
    fs,
    path::{Path, PathBuf},
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::JoinHandle,
    time::Duration,
};

use anyhow::Context as _;

use super::{Leak, Scanner, scanner::Searched};
use crate::harness::{Process, wait};

/// Searches the arguments and environment of every process repeatedly, on its own thread.
pub struct Processes {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<Searched>>,
}

impl Processes {
    /// Starts the thread. Processes that cannot be read are skipped.
    pub fn watch(scanner: Arc<Scanner>) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        let thread = std::thread::spawn(move || {
            let mut searched = Searched::default();
            let mut known = HashMap::new();
            // Those that run already are searched only at the beginning and the end, which saves processor time.
            let earlier = running();
            search(&scanner, &earlier, &mut known, &mut searched);
            while !stopped.load(Ordering::Relaxed) {
                search(
                    &scanner,
                    &(&running() - &earlier),
                    &mut known,
                    &mut searched,
                );
                std::thread::sleep(POLL_INTERVAL);
            }
            search(&scanner, &running(), &mut known, &mut searched);
            searched
        });
        Self {
            stop,
            thread: Some(thread),
        }
    }

    /// Stops the thread and returns the result.
    pub fn end(mut self) -> Searched {
        self.stop.store(true, Ordering::Relaxed);
        let thread = self.thread.take().expect("it ends once");
        thread.join().expect("the thread does not panic")
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

/// The ids of all processes.
fn running() -> BTreeSet<u32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries
        .filter_map(|it| it.file_name().to_str()?.parse().ok())
        .collect()
}

/// Searches what has changed since the last call.
fn search(
    scanner: &Scanner,
    processes: &BTreeSet<u32>,
    known: &mut HashMap<PathBuf, Vec<u8>>,
    searched: &mut Searched,
) {
    for process in processes {
        for name in ["cmdline", "environ"] {
            let path = PathBuf::from(format!("/proc/{process}/{name}"));
            // It may have ended, or belong to another user.
            if let Ok(bytes) = fs::read(&path)
                && !bytes.is_empty()
                && known.get(&path) != Some(&bytes)
            {
                scanner.bytes(path.display(), &bytes, searched);
                known.insert(path, bytes);
            }
        }
    }
}

/// A capture of the loopback interface with tcpdump.
pub struct Capture {
    tcpdump: Process,
    file: PathBuf,
}

impl Capture {
    /// Starts it. Needs root.
    pub async fn begin(folder: &Path) -> anyhow::Result<Self> {
        let (file, log) = (folder.join("loopback.pcap"), folder.join("tcpdump.log"));
        let mut command = Command::new("tcpdump");
        command
            .args([
                "-i", "lo", "-U", "-s", "0", "-B", "65536", "-Z", "root", "-w",
            ])
            .arg(&file);
        let mut tcpdump = Process::spawn(&mut command, &log)?;
        let listens = || {
            fs::read_to_string(&log)
                .unwrap_or_default()
                .contains("listening on")
        };
        wait::until_true("tcpdump", Duration::from_secs(20), || {
            listens() || tcpdump.exited().is_some()
        })
        .await?;
        anyhow::ensure!(listens(), "tcpdump ended: {}", fs::read_to_string(&log)?);
        Ok(Self { tcpdump, file })
    }

    /// Stops it and searches the captured packets.
    pub fn end(mut self, scanner: &Scanner, searched: &mut Searched) -> anyhow::Result<()> {
        self.tcpdump.signal(rustix::process::Signal::TERM);
        self.tcpdump.wait(Duration::from_secs(20))?;
        scanner
            .file(&self.file, searched)
            .context("searching what tcpdump captured")
    }
}

impl Searched {
    /// Adds the result of another search.
    pub fn add(&mut self, other: Self) {
        self.files += other.files;
        self.bytes += other.bytes;
        self.leaks.extend(other.leaks);
    }

    /// All leaks, without the leaked bytes.
    pub fn leaks(&self) -> &BTreeSet<Leak> {
        &self.leaks
    }
}

/// Short enough to see each `kvctl` process of a test.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

#[cfg(test)]
mod tests {
    use std::{
        io::{Read as _, Write as _},
        net::{TcpListener, TcpStream},
    };

    use super::*;
    use crate::leak::Markers;

    #[tokio::test]
    async fn markers_in_arguments_and_environments_are_found() {
        let mut markers = Markers::default();
        let (argument, variable) = (markers.text("argument"), markers.bytes("variable"));
        let scanner = Arc::new(Scanner::new(&markers).unwrap());
        let processes = Processes::watch(Arc::clone(&scanner));
        let folder = tempfile::tempdir().unwrap();
        let mut command = Command::new("sleep");
        command.arg("100").env("SECRET", hex::encode(&variable));
        let mut sleeping = Process::spawn(&mut command, &folder.path().join("log")).unwrap();
        let mut command = Command::new("sh");
        command.args(["-c", "kill -STOP $$", &argument]);
        let mut shell = Process::spawn(&mut command, &folder.path().join("log")).unwrap();
        let environment = |pid: u32| fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
        wait::until_true("both to run", Duration::from_secs(10), || {
            !environment(sleeping.pid()).is_empty() && !environment(shell.pid()).is_empty()
        })
        .await
        .unwrap();
        let searched = processes.end();
        sleeping.kill();
        shell.kill();
        for (marker, place) in [("argument", "cmdline"), ("variable", "environ")] {
            let found = searched
                .leaks
                .iter()
                .any(|leak| leak.marker == marker && leak.place.ends_with(place));
            assert!(found, "{marker}: {searched:?}");
        }
    }

    #[tokio::test]
    #[ignore = "ci: needs root and tcpdump"]
    async fn markers_sent_in_plaintext_are_found() {
        let mut markers = Markers::default();
        let text = markers.text("sent");
        let scanner = Scanner::new(&markers).unwrap();
        let folder = tempfile::tempdir().unwrap();
        let capture = Capture::begin(folder.path()).await.unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut sender = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (mut receiver, _) = listener.accept().unwrap();
        sender.write_all(text.as_bytes()).unwrap();
        drop(sender);
        let mut received = String::new();
        receiver.read_to_string(&mut received).unwrap();
        assert_eq!(received, text);
        wait::until_true("the capture", Duration::from_secs(10), || {
            let mut searched = Searched::default();
            scanner.file(&capture.file, &mut searched).unwrap();
            !searched.leaks.is_empty()
        })
        .await
        .unwrap();
        let mut searched = Searched::default();
        capture.end(&scanner, &mut searched).unwrap();
        assert_eq!(searched.leaks.len(), 1, "{searched:?}");
    }
}
