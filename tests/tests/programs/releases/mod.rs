//! Compatibility with earlier releases. `tests/releases/README.md` describes the scripts and the recorded files.

mod ca;
mod command_lines;
mod data;
mod full_stop;
mod listed;
mod passphrase;
mod record;
mod shell;
mod transcript;
mod version;
