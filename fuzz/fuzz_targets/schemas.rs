//! `cargo +nightly fuzz run schemas`

#![no_main]

#[allow(dead_code, reason = "each program calls one of them")]
#[path = "../targets/mod.rs"]
mod targets;

libfuzzer_sys::fuzz_target!(|data: &[u8]| targets::schemas::fuzz(data));
