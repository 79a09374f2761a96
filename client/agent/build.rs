//! Aligns the program for Windows to pages. Otherwise Wine copies all of it into the memory of each agent.

use std::env;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if env::var("TARGET").is_ok_and(|target| target.ends_with("-windows-gnu")) {
        println!("cargo::rustc-link-arg-bins=-Wl,--file-alignment=4096");
    }
}
