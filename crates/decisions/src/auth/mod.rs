//! Authentication and authorization: credentials, SASL mechanisms and access control lists. No I/O.
//!
//! For logins, begin with `sasl/mod.rs`; `scram.rs` and `tokens.rs` have the cryptography that it uses. For ACLs, begin
//! with `authorizer.rs`; `resource.rs` has the operations and resources that an ACL can name.

pub mod authorizer;
pub mod filter;
pub mod resource;
pub mod sasl;
pub mod scram;
pub(crate) mod subnet;
pub mod tokens;
