//! Share sessions: the partitions that a member reads from this broker.
//!
//! Each request raises the epoch of its session, and names only the partitions that it adds or removes. A session ends
//! with a request that says so, or with its connection. The member's records are then released.

use crate::share_fetch::{Lease, SharePartitionManager, Source, TopicPartition};
use compact_str::CompactString;
use ottla_base::types::ErrorCode;
use ottla_decisions::metadata::Image;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};

// Session epochs with a special meaning.
pub const OPEN: i32 = 0;
pub const CLOSE: i32 = -1;

/// How many partitions that do not exist a session remembers. This broker may not have learned of a new topic yet.
const MAX_UNKNOWN: usize = 1_000;

/// A member of a share group.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct MemberKey {
    pub group: CompactString,
    pub member: CompactString,
}

/// The changes that a ShareFetch makes to its session.
pub struct SessionUpdate {
    pub epoch: i32,
    /// Whether the request asks for records, and does not only acknowledge.
    pub acquires: bool,
    pub added: Vec<TopicPartition>,
    pub forgotten: Vec<TopicPartition>,
}

/// All share sessions of this broker.
#[derive(Default)]
pub(super) struct Sessions {
    by_member: HashMap<MemberKey, Session>,
    /// The number of the latest connection that has opened a session.
    connections: u64,
}

struct Session {
    /// The epoch that the next request must have.
    epoch: i32,
    /// Number of its fetches. The epoch also counts acknowledgements, so fetches might see only every second one.
    fetches: usize,
    connection: u64,
    partitions: BTreeMap<TopicPartition, Entry>,
}

#[derive(Default)]
struct Entry {
    lease: Option<Lease>,
    /// Whether the client knows that the partition has no error. Then responses without its records leave it out.
    is_told: bool,
}

impl Sessions {
    /// The session of a request that does not open one. Its epoch is raised, unless the request closes it.
    fn continued(&mut self, key: &MemberKey, epoch: i32) -> Result<&mut Session, ErrorCode> {
        let session = self.by_member.get_mut(key).ok_or(ErrorCode::ShareSessionNotFound)?;
        if epoch == session.epoch {
            session.epoch = epoch.checked_add(1).unwrap_or(1);
        } else if epoch != CLOSE {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        Ok(session)
    }
}

/// Ends the sessions of a connection when it is dropped.
pub struct SessionsOfConnection {
    sharing: Weak<SharePartitionManager>,
    number: u64,
}

impl Drop for SessionsOfConnection {
    fn drop(&mut self) {
        if let Some(sharing) = self.sharing.upgrade() {
            let is_own = |_: &MemberKey, session: &mut Session| session.connection == self.number;
            let ended: Vec<_> = sharing.sessions.lock().by_member.extract_if(is_own).collect();
            ended.iter().for_each(|(key, session)| sharing.release(key, session));
        }
    }
}

impl SharePartitionManager {
    /// The value that a connection keeps from its first session on.
    pub fn new_connection(self: &Arc<Self>) -> SessionsOfConnection {
        let mut sessions = self.sessions.lock();
        sessions.connections += 1;
        SessionsOfConnection {
            sharing: Arc::downgrade(self),
            number: sessions.connections,
        }
    }

    /// Opens or continues the session of a ShareFetch, and returns the partitions to read, each with whether the session
    /// begins to read it now. They are rotated from request to request, so that each gets its turn to come first.
    pub fn update_session(
        &self,
        key: &MemberKey,
        update: &SessionUpdate,
        connection: &SessionsOfConnection,
        image: &Image,
    ) -> Result<Vec<(TopicPartition, bool)>, ErrorCode> {
        let max = (self.host.config)().values().int("group.share.max.share.sessions");
        let mut sessions = self.sessions.lock();
        if update.epoch == OPEN {
            sessions.by_member.remove(key);
            if sessions.by_member.len() >= usize::try_from(max).unwrap_or(0) {
                return Err(ErrorCode::ShareSessionLimitReached);
            }
            let session = Session {
                epoch: OPEN,
                fetches: 0,
                connection: connection.number,
                partitions: BTreeMap::new(),
            };
            sessions.by_member.insert(key.clone(), session);
        }
        let Session {
            partitions, fetches, ..
        } = sessions.continued(key, update.epoch)?;
        if update.epoch == CLOSE {
            return Ok(Vec::new());
        }
        update
            .added
            .iter()
            .for_each(|at| _ = partitions.entry(*at).or_default());
        update.forgotten.iter().for_each(|at| _ = partitions.remove(at));
        let mut all: Vec<_> = partitions
            .iter()
            .map(|(at, entry)| (*at, entry.lease.is_none()))
            .collect();
        let mut unknown = 0;
        partitions.retain(|(topic_id, index), _| {
            let exists = image.partition(*topic_id, *index).is_some();
            unknown += usize::from(!exists);
            exists || unknown <= MAX_UNKNOWN
        });
        let turn = fetches.checked_rem(all.len()).unwrap_or(0);
        all.rotate_left(turn);
        *fetches = fetches.wrapping_add(update.acquires.into());
        Ok(all)
    }

    /// Continues the session of a ShareAcknowledge.
    pub fn continue_session(&self, key: &MemberKey, epoch: i32) -> Result<(), ErrorCode> {
        if epoch == OPEN {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        self.sessions.lock().continued(key, epoch).map(drop)
    }

    /// Lets the session keep the share partitions of a fetch, and drops the sources that need not be in the response.
    pub fn finish_fetch(&self, key: &MemberKey, sources: &mut Vec<Source>) {
        let mut sessions = self.sessions.lock();
        let Some(session) = sessions.by_member.get_mut(key) else {
            // The session has ended while the fetch waited.
            return sources.iter_mut().for_each(|source| source.give_back(&key.member));
        };
        sources.retain(|source| {
            let Some(entry) = session.partitions.get_mut(&source.at) else {
                return true;
            };
            entry.lease = source.lease.as_ref().ok().cloned();
            let was_told = std::mem::replace(&mut entry.is_told, source.lease.is_ok());
            !was_told || source.lease.is_err() || source.delivery.is_some()
        });
    }

    /// Ends a session, and releases the records that its member has not acknowledged.
    pub fn close_session(&self, key: &MemberKey) {
        let session = self.sessions.lock().by_member.remove(key);
        session.inspect(|session| self.release(key, session));
    }

    /// Ends all sessions, because share groups were switched off.
    pub fn close_all_sessions(&self) {
        let all = std::mem::take(&mut self.sessions.lock().by_member);
        all.iter().for_each(|(key, session)| self.release(key, session));
    }

    fn release(&self, key: &MemberKey, session: &Session) {
        let settings = self.settings(&key.group);
        for lease in session.partitions.values().filter_map(|entry| entry.lease.as_ref()) {
            // A share partition that has ended has no locks any more.
            let _ = lease.change(|state| state.release_member(&key.member, &settings));
            lease.wake();
        }
    }
}
