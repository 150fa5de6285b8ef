//! Share sessions: the partitions that a member reads from this broker.
//!
//! Each request raises the epoch of its session, and names only the partitions that it adds or removes. A session ends
//! with a request that says so, or with its connection. The member's records are then released. Only the connection
//! that opened a session may use it, and a connection has at most one session (apache/kafka#24169).
//!
//! A fetch visits only the partitions that are due. The others have no records to deliver, and wake the session when
//! that may have changed.

use crate::replication::waiters::{Inbox, Subscription};
use crate::share_fetch::{Lease, SharePartitionManager, Source};
use compact_str::CompactString;
use ottla_decisions::auth::authorizer::Permissions;
use ottla_decisions::metadata::Image;
use ottla_types::{ErrorCode, PartitionKey};
use std::collections::{BTreeMap, BTreeSet, HashMap};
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
    pub added: Vec<PartitionKey>,
    pub forgotten: Vec<PartitionKey>,
    pub conditions: Conditions,
}

/// Everything outside of a share partition that decides whether it has something for a member.
#[derive(Default, PartialEq)]
pub struct Conditions {
    pub permissions: Option<Permissions>,
    pub reads_committed: bool,
}

/// What a fetch has to read.
#[derive(Default)]
pub struct DuePartitions {
    /// Each with whether the session begins to read it now.
    pub(super) due: Vec<(PartitionKey, bool)>,
    /// The number of other partitions in the session.
    pub(super) idle: usize,
    pub(super) inbox: Arc<Inbox<PartitionKey>>,
}

/// All share sessions of this broker.
#[derive(Default)]
pub(super) struct Sessions {
    by_member: HashMap<MemberKey, Session>,
    /// The member whose session each connection has.
    by_connection: HashMap<u64, MemberKey>,
    /// The number of the latest connection that has sent a request for a session.
    connections: u64,
}

#[derive(Default)]
struct Session {
    /// The epoch that the next request must have.
    epoch: i32,
    /// The partition that came first in the last fetch.
    first: Option<PartitionKey>,
    connection: u64,
    partitions: BTreeMap<PartitionKey, Entry>,
    due: BTreeSet<PartitionKey>,
    inbox: Arc<Inbox<PartitionKey>>,
    conditions: Conditions,
}

#[derive(Default)]
struct Entry {
    lease: Option<Lease>,
    subscription: Option<Arc<Subscription<PartitionKey>>>,
    /// Whether the client knows that the partition has no error. Then responses without its records leave it out.
    is_told: bool,
}

impl Session {
    fn update(&mut self, update: SessionUpdate, image: &Image) -> DuePartitions {
        if self.conditions != update.conditions {
            (self.conditions, self.inbox) = (update.conditions, Arc::default());
            self.due.extend(self.partitions.keys());
        }
        for at in update.added {
            self.partitions.entry(at).or_default();
            self.due.insert(at);
        }
        update.forgotten.iter().for_each(|at| self.remove(at));
        self.make_due(self.inbox.take());
        let is_new = |at| self.partitions.get(at).is_none_or(|entry| entry.lease.is_none());
        let mut due = Vec::from_iter(self.due.iter().map(|at| (*at, is_new(at))));
        let idle = self.partitions.len() - due.len();
        let unknown = due.iter().filter(|(at, _)| image.partition(at.0, at.1).is_none());
        unknown.skip(MAX_UNKNOWN).for_each(|(at, _)| self.remove(at));
        if !update.acquires {
            return DuePartitions::default();
        }
        // Each partition gets its turn to come first.
        let turn = due.partition_point(|(at, _)| Some(*at) <= self.first);
        due.rotate_left(turn);
        self.first = due.first().map(|(at, _)| *at);
        let inbox = self.inbox.clone();
        DuePartitions { due, idle, inbox }
    }

    /// Returns those of the partitions that are still in the session.
    fn make_due(&mut self, mut woken: Vec<PartitionKey>) -> Vec<PartitionKey> {
        woken.retain(|at| self.partitions.contains_key(at));
        self.due.extend(&woken);
        woken
    }

    fn remove(&mut self, at: &PartitionKey) {
        self.partitions.remove(at);
        self.due.remove(at);
    }
}

impl Sessions {
    /// Opens a session, which replaces an earlier one of the same member.
    fn open(&mut self, key: &MemberKey, connection: u64, max: usize) -> Result<(), ErrorCode> {
        if self.by_connection.get(&connection).is_some_and(|other| other != key) {
            return Err(ErrorCode::ShareSessionNotFound);
        }
        if let Some(replaced) = self.by_member.remove(key) {
            self.by_connection.remove(&replaced.connection);
        }
        if self.by_member.len() >= max {
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        let session = Session {
            epoch: OPEN,
            connection,
            ..Session::default()
        };
        self.by_member.insert(key.clone(), session);
        self.by_connection.insert(connection, key.clone());
        Ok(())
    }

    /// Removes the session of a connection, if it has one.
    fn close(&mut self, connection: u64) -> Option<(MemberKey, Session)> {
        self.by_member.remove_entry(&self.by_connection.remove(&connection)?)
    }

    /// The session of a request. Its epoch is raised, unless the request closes it.
    fn continued(&mut self, key: &MemberKey, epoch: i32, connection: u64) -> Result<&mut Session, ErrorCode> {
        let own = self
            .by_member
            .get_mut(key)
            .filter(|session| session.connection == connection);
        let session = own.ok_or(ErrorCode::ShareSessionNotFound)?;
        if epoch == session.epoch {
            session.epoch = epoch.checked_add(1).unwrap_or(1);
        } else if epoch != CLOSE {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        Ok(session)
    }
}

/// Identifies a connection, and ends its session when it is dropped.
pub struct ShareConnection {
    sharing: Weak<SharePartitionManager>,
    number: u64,
}

impl Drop for ShareConnection {
    fn drop(&mut self) {
        if let Some(sharing) = self.sharing.upgrade() {
            sharing.close_session(self);
        }
    }
}

impl SharePartitionManager {
    /// Creates the state that a connection holds once it has sent its first share session request.
    pub fn new_connection(self: &Arc<Self>) -> ShareConnection {
        let mut sessions = self.sessions.lock();
        sessions.connections += 1;
        ShareConnection {
            sharing: Arc::downgrade(self),
            number: sessions.connections,
        }
    }

    /// The partitions in the session of a member.
    pub fn session_partitions(&self, key: &MemberKey) -> Vec<PartitionKey> {
        let sessions = self.sessions.lock();
        let session = sessions.by_member.get(key).into_iter();
        session.flat_map(|session| session.partitions.keys().copied()).collect()
    }

    /// Opens or continues the session of a ShareFetch.
    pub fn update_session(
        &self,
        key: &MemberKey,
        update: SessionUpdate,
        connection: &ShareConnection,
        image: &Image,
    ) -> Result<DuePartitions, ErrorCode> {
        let max = (self.host.config)().values().int("group.share.max.share.sessions");
        let mut sessions = self.sessions.lock();
        if update.epoch == OPEN {
            sessions.open(key, connection.number, usize::try_from(max).unwrap_or(0))?;
        }
        let session = sessions.continued(key, update.epoch, connection.number)?;
        if update.epoch == CLOSE {
            return Ok(DuePartitions::default());
        }
        Ok(session.update(update, image))
    }

    /// The partitions that were woken while a fetch waited. They stay due even if that fetch is dropped.
    pub(super) fn take_woken(&self, key: &MemberKey, inbox: &Inbox<PartitionKey>) -> Vec<PartitionKey> {
        let woken = inbox.take();
        let mut sessions = self.sessions.lock();
        let session = sessions.by_member.get_mut(key);
        session.map_or_else(Vec::new, |session| session.make_due(woken))
    }

    /// Continues the session of a ShareAcknowledge.
    pub fn continue_session(&self, key: &MemberKey, epoch: i32, connection: &ShareConnection) -> Result<(), ErrorCode> {
        if epoch == OPEN {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        self.sessions.lock().continued(key, epoch, connection.number).map(drop)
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
            entry.subscription.clone_from(&source.subscription);
            if source.is_idle(&session.inbox) {
                session.due.remove(&source.at);
            } else {
                session.due.insert(source.at);
            }
            let was_told = std::mem::replace(&mut entry.is_told, source.lease.is_ok());
            !was_told || source.lease.is_err() || source.delivery.is_some()
        });
    }

    /// Ends the session of a connection, and releases the records that its member has not acknowledged.
    pub fn close_session(&self, connection: &ShareConnection) {
        let closed = self.sessions.lock().close(connection.number);
        closed.inspect(|(key, session)| self.release(key, session));
    }

    /// Ends all sessions, because share groups were switched off.
    pub fn close_all_sessions(&self) {
        let all = {
            let mut sessions = self.sessions.lock();
            sessions.by_connection.clear();
            std::mem::take(&mut sessions.by_member)
        };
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
