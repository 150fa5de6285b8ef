//! The actions of the page that change the cluster. The brokers check the viewer's rights for each.

pub mod groups;
pub mod records;
pub mod resend;
pub mod topics;

/// How long a broker may wait for the controller or for followers. It is less than the client waits for the broker.
const TIMEOUT_MS: i32 = 5_000;
