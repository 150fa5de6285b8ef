//! Steps that the handlers of several APIs have in common. Like the handlers in `api`, they keep no state.

pub mod acls;
pub mod altering;
pub mod creatable;
pub mod delegation_tokens;
pub mod enlisting;
pub mod leaders;
pub mod once;
pub mod quorum_requests;
pub mod rows;
pub mod share_consumers;
pub mod share_states;
pub mod transactional_ids;
