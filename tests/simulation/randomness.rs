//! Makes the randomness inside libraries depend on the seed: the order of each `HashMap`, and which branch of a
//! `select!` is polled first.

use ottla_system::simulated::random;

/// Replaces the C library's function of this name, from which the standard library seeds its hash maps.
///
/// # Safety
/// As for the C function: `buffer` must be valid for writes of `length` bytes.
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut u8, length: usize, _flags: u32) -> isize {
    // SAFETY: the caller guarantees that the buffer is valid for `length` bytes.
    let bytes = unsafe { std::slice::from_raw_parts_mut(buffer, length) };
    random::fill(bytes);
    length as isize
}
