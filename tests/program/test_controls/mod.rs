//! Tests the library and the test controls. Real clients meet them in `compat/tests/test_fault_injection.py`.

mod actions;
mod clearing;
mod clock;
mod errors;
mod library;
mod program;
mod rules;
mod snapshots;
