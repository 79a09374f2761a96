//! Replicas in this process. Dropping one is like a loss of power.

#![allow(clippy::unwrap_used, reason = "a failed unwrap fails the test")]

mod arguments;
mod caches;
mod churn;
mod copies;
mod faults;
mod folders;
mod guest;
mod history;
mod holders;
mod later_life;
mod locks;
mod messages;
mod one_cluster;
mod openssl;
mod panics;
mod process;
mod product;
mod protection;
mod releases;
mod restore;
mod rewrap;
mod second_day;
mod secrets;
mod site;
mod tls;
mod tokens;
