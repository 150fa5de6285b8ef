//! Steps that the handlers of several APIs have in common. Like the handlers in `api`, they keep no state.

pub mod acls;
pub mod alter_configs;
pub mod auto_topics;
pub mod delegation_tokens;
pub mod duplicates;
pub mod leaders;
pub mod quorum_requests;
pub mod rows;
pub mod share_consumers;
pub mod share_states;
pub mod transactional_ids;
pub mod txn_verification;
