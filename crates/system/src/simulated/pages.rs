//! Decides which unflushed changes survive a power failure.

use crate::simulated::random;

const PAGE: usize = 4096;
const SECTOR: usize = 512;

/// Which changes of one kind survive a power failure.
#[derive(Clone, Copy)]
pub enum Survival {
    /// All changes survive, because the system has already written them.
    All,
    None,
    /// Each change survives or is lost independently.
    Any,
}

impl Survival {
    /// Picks a fate at random. The mixed case is the most frequent one.
    pub fn any() -> Survival {
        match random::below(6) {
            0 => Survival::All,
            1 => Survival::None,
            _ => Survival::Any,
        }
    }

    pub fn survives(self) -> bool {
        match self {
            Survival::All => true,
            Survival::None => false,
            Survival::Any => random::once_in(2),
        }
    }

    /// Content of a file after a power failure: each page is either the current one or the one that was last flushed. A
    /// lost new page reads as zeros. In some files pages are torn, and each sector has its own fate.
    pub fn mix(self, now: Vec<u8>, flushed: &[u8]) -> Vec<u8> {
        if now == flushed {
            return now;
        }
        let length = match self.survives() {
            true => now.len(),
            // The file has grown. Its end may be anywhere between the old and the new length.
            false if now.len() > flushed.len() && matches!(self, Survival::Any) => {
                flushed.len() + random::below((now.len() - flushed.len()) as u64) as usize
            }
            false => flushed.len(),
        };
        let mut left = vec![0; length];
        let unit = if random::once_in(4) { SECTOR } else { PAGE };
        for (index, page) in left.chunks_mut(unit).enumerate() {
            let at = index * unit;
            let part = |bytes: &[u8]| bytes.get(at..).map(|rest| rest[..rest.len().min(unit)].to_vec());
            let (new, old) = (part(&now).unwrap_or_default(), part(flushed).unwrap_or_default());
            let survivor = if new == old || self.survives() { new } else { old };
            let length = survivor.len().min(page.len());
            page[..length].copy_from_slice(&survivor[..length]);
        }
        left
    }
}
