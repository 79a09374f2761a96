//! The package's scripts for `kvctl secret rotate`, with real servers of PostgreSQL, MariaDB and Redis.

mod rotations;
mod scripts;
mod server;
