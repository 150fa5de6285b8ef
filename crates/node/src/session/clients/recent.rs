//! A table of clients with a size limit in bytes. When it is full, it evicts the least recently updated clients.

use crate::session::clients::ClientName;
use compact_str::CompactString;
use ottla_system::Instant;
use std::collections::BTreeMap;
use std::time::Duration;

/// An entry that was not updated for this long is no longer reported. The next update of any entry removes it.
pub const MAX_AGE: Duration = Duration::from_hours(1);

pub trait HeapSize {
    /// Returns the approximate number of bytes that the value has allocated.
    fn heap_size(&self) -> usize;
}

pub struct Recent<T> {
    /// Each value with the time of its last update.
    entries: BTreeMap<ClientName, (Box<T>, Instant)>,
    by_age: BTreeMap<(Instant, ClientName), usize>,
    /// The sum of the sizes in `by_age`.
    bytes: usize,
    max_bytes: usize,
}

impl<T: Clone + Default + HeapSize> Recent<T> {
    pub fn new(max_bytes: usize) -> Recent<T> {
        Recent {
            entries: BTreeMap::new(),
            by_age: BTreeMap::new(),
            bytes: 0,
            max_bytes,
        }
    }

    /// Changes the value of a client, which is created if necessary.
    pub fn update(&mut self, name: ClientName, now: Instant, change: impl FnOnce(&mut T)) {
        self.remove_oldest(now);
        let (value, updated) = self
            .entries
            .entry(name.clone())
            .or_insert_with(|| (Box::default(), now));
        let mut key = (*updated, name);
        self.bytes -= self.by_age.remove(&key).unwrap_or(0);
        change(value);
        (*updated, key.0) = (now, now);
        // Both maps have the name, and their nodes may be only half full.
        let name_bytes = 2 * size_of_val(&key) + key.1.user.heap_size() + key.1.client_id.heap_size();
        let size = 2 * name_bytes + size_of::<T>() + value.heap_size();
        self.bytes += size;
        self.by_age.insert(key, size);
    }

    /// Returns a copy of the wanted entries.
    pub fn copy(&self, now: Instant, is_wanted: impl Fn(&ClientName) -> bool) -> Vec<(ClientName, T)> {
        let entries = self.entries.iter();
        let wanted = entries.filter(|(name, (_, updated))| *updated + MAX_AGE > now && is_wanted(name));
        wanted
            .map(|(name, (value, _))| (name.clone(), T::clone(value)))
            .collect()
    }

    fn remove_oldest(&mut self, now: Instant) {
        while let Some(oldest) = self.by_age.first_entry()
            && (self.bytes > self.max_bytes || oldest.key().0 + MAX_AGE <= now)
        {
            let ((_, name), size) = oldest.remove_entry();
            self.entries.remove(&name);
            self.bytes -= size;
        }
    }
}

impl HeapSize for CompactString {
    fn heap_size(&self) -> usize {
        if self.is_heap_allocated() { self.capacity() } else { 0 }
    }
}

impl<T: HeapSize> HeapSize for Vec<T> {
    fn heap_size(&self) -> usize {
        self.capacity() * size_of::<T>() + self.iter().map(T::heap_size).sum::<usize>()
    }
}
