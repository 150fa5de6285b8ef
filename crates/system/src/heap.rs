//! Memory of this process. The C library keeps freed memory for later use.

/// Memory that the process uses in bytes, without mapped files. `None` if the system does not provide it, or in a
/// simulation with many nodes.
pub fn held_memory() -> Option<usize> {
    if cfg!(simulation) {
        return None;
    }
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let row = status.lines().find_map(|line| line.strip_prefix("RssAnon:"))?;
    let kibibytes: usize = row.trim().strip_suffix(" kB")?.parse().ok()?;
    Some(kibibytes << 10)
}

/// Returns freed memory to the system. Threads that allocate memory may have to wait for some milliseconds.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
pub fn give_back_memory() {
    // SAFETY: the call takes no pointer and releases only memory that is not in use.
    unsafe { libc::malloc_trim(0) };
}

/// Other C libraries keep little freed memory.
#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
pub fn give_back_memory() {}
