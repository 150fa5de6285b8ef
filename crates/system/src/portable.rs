//! Some functions have a fast version for Linux and a portable one for all systems. Tests need both in the same build.

use std::sync::LazyLock;

static ASKED_FOR: LazyLock<bool> = LazyLock::new(|| std::env::var_os("OTTLA_PORTABLE_IO").is_some());

/// Whether to use the portable versions: on other systems, in a simulation, and in a debug build if `OTTLA_PORTABLE_IO`
/// is set.
#[inline(always)]
pub fn portable_io() -> bool {
    cfg!(any(simulation, not(target_os = "linux"))) || cfg!(debug_assertions) && *ASKED_FOR
}
