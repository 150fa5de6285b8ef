//! Kerberos with the system's library (MIT Kerberos): keytabs, tickets and authentication.
//!
//! Every call may have to wait for a disk, a name server or a KDC. The library is used only with the feature
//! `gssapi`. Code that does not need it is always compiled and tested.

#[cfg(feature = "gssapi")]
mod credentials;
#[cfg(feature = "gssapi")]
pub mod exchange;
pub mod rules;

#[cfg(feature = "gssapi")]
pub use credentials::Credentials;
