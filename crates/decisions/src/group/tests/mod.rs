//! Tests of the group coordinator as a whole.

mod migration;
mod random;
mod random_mixed;
mod size;
mod upgrade;
