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

/// Bytes that are allocated and not yet freed. The allocator counts them on demand, and locks each of its arenas in
/// turn meanwhile. `None` if it cannot tell.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
pub fn heap_in_use() -> Option<usize> {
    // The counters have 32 bits. `mallinfo2` has wider ones, but cannot be linked with a glibc before 2.33.
    held_memory().filter(|held| *held < 1 << 31)?;
    // SAFETY: the call takes no pointer and only reads the state of the allocator.
    let statistics = unsafe { libc::mallinfo() };
    let (in_arenas, mapped) = (statistics.uordblks, statistics.hblkhd);
    Some(in_arenas.cast_unsigned() as usize + mapped.cast_unsigned() as usize)
}

#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
pub fn heap_in_use() -> Option<usize> {
    None
}

/// Lets threads share two of the allocator's arenas for each core, unless `MALLOC_ARENA_MAX` is set. Call this before
/// threads start.
///
/// glibc would make eight for each core of the host. Each keeps some megabytes at its end that `give_back_memory`
/// cannot release, and short-lived threads fill one after the other.
pub fn limit_arenas() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    if std::env::var_os("MALLOC_ARENA_MAX").is_none() {
        // SAFETY: the call takes no pointer, and existing allocations stay as they are.
        unsafe { libc::mallopt(libc::M_ARENA_MAX, 2 * crate::cores() as libc::c_int) };
    }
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
