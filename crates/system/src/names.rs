//! Configures how host names are resolved.

/// Makes a statically linked program use only `/etc/hosts` and DNS. `/etc/nsswitch.conf` may name modules that were
/// built for the system's own C library and would crash this program.
#[cfg(all(target_os = "linux", target_env = "gnu", target_feature = "crt-static"))]
pub fn look_up_without_modules() {
    use std::ffi::{c_char, c_int};
    unsafe extern "C" {
        fn __nss_configure_lookup(database: *const c_char, services: *const c_char) -> c_int;
    }
    // SAFETY: the library reads two static strings. The call fails only if it does not know their names.
    unsafe { __nss_configure_lookup(c"hosts".as_ptr(), c"files dns".as_ptr()) };
}

/// Does nothing, because only a statically linked glibc has this problem.
#[cfg(not(all(target_os = "linux", target_env = "gnu", target_feature = "crt-static")))]
pub fn look_up_without_modules() {}
