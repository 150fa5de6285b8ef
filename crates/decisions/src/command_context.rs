//! Input and output of one command or timer of a coordinator. Each kind of coordinator adds how it writes its records.

use crate::machine::{Decision, Machine, Ticket};
use crate::metadata::CoordinatorInputs;
use ottla_types::Timestamp;

/// One step of a coordinator: it reads the `CoordinatorInputs` and collects records, replies and timers in a
/// `Decision`.
///
/// The functions that handle a command pass the context along and add to it. Nothing is written or sent until the state
/// machine returns the decision to the runtime.
pub struct CommandContext<'a, M: Machine, Notes = ()> {
    pub world: &'a CoordinatorInputs,
    pub decision: Decision<M>,
    /// Bytes that this command may still write. All its records must fit into one batch.
    pub room: usize,
    /// What the handlers pass on to the end of the step.
    pub notes: Notes,
}

impl<'a, M: Machine, Notes: Default> CommandContext<'a, M, Notes> {
    /// Begins a decision that may write `room` bytes.
    pub fn with_room(world: &'a CoordinatorInputs, room: usize) -> Self {
        CommandContext {
            world,
            decision: Decision::none(),
            room,
            notes: Notes::default(),
        }
    }

    /// The date, for timestamps.
    pub fn now(&self) -> Timestamp {
        self.world.now
    }

    /// The milliseconds that have passed since this time, for expiry.
    pub fn age(&self, since: Timestamp) -> i64 {
        self.world.now.saturating_sub(self.world.advances.backdate(since))
    }

    /// Value of an integer key in the broker's configuration.
    pub fn int(&self, key: &str) -> i32 {
        self.world.config.values().int(key)
    }

    /// Adds the reply to the command with this ticket.
    pub fn reply(&mut self, ticket: Ticket, reply: M::Reply) {
        self.decision.replies.push((ticket, reply));
    }

    /// Sets a timer to expire `after_ms` from now. If the timer is already set, the new time replaces the old one.
    pub fn set_timer(&mut self, timer: M::Timer, after_ms: impl Into<i64>) {
        let at = self.world.uptime + after_ms.into().max(0);
        self.decision.timers.push((timer, Some(at)));
    }

    /// Stops a timer if it is set.
    pub fn stop_timer(&mut self, timer: M::Timer) {
        self.decision.timers.push((timer, None));
    }
}
