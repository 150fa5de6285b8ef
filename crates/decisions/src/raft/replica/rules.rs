//! Lets a test switch off one safety rule of the quorum, to show that the simulation notices.
//!
//! `ottla_types::rules` does that for a whole process. The tests of this crate share one process, so they have a
//! switch for each thread in addition.

pub use ottla_types::rules::Rule;

#[cfg(not(test))]
pub use ottla_types::rules::is_switched_on;

#[cfg(test)]
thread_local! {
    pub static SWITCHED_OFF: std::cell::Cell<Option<Rule>> = const { std::cell::Cell::new(None) };
}

#[cfg(test)]
pub fn is_switched_on(rule: Rule) -> bool {
    SWITCHED_OFF.get() != Some(rule)
}
