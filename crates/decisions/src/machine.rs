//! A state machine without I/O for one partition of an internal topic. It takes commands, and returns records and
//! replies.
//!
//! State that survives a restart changes only in `apply`. That function gets each record when it is added to a batch,
//! and all records of the log at the start. Other state, such as an incomplete join or the time of a heartbeat, may
//! change with a command. If a batch cannot be appended, the machine is discarded and loaded again. No reply that
//! depends on the batch has been sent by then.
//!
//! The group, transaction and share coordinators implement `Machine`. The module `coordinator` runs them: it
//! appends the records, sends the replies once the records are committed, and keeps the timers.

use bytes::Bytes;
use ottla_messages::Message;
use ottla_messages::wire::{DecodeError, Reader};
use ottla_messages::writer::{TooLong, Writer};
use ottla_types::ProducerId;
use ottla_types::clock::Uptime;

/// Identifies a command, so that its reply can be sent later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

impl Ticket {
    /// For commands that no client waits for.
    pub const NOBODY: Ticket = Ticket(0);
}

/// A coordinator's state machine.
pub trait Machine: Sized + Send + 'static {
    /// A request to the coordinator, already decoded.
    type Command: Send;
    type Reply: Send;
    /// A change of state, as it is stored in the internal topic.
    type Record: Send;
    /// Names a timeout, such as the session of one member. Equal values are the same timer.
    type Timer: Clone + Ord + Send;
    /// Input of a machine besides its own state: time, metadata and configuration.
    type World;
    /// Something that has happened, for the node's log.
    type Event;

    /// Handles a command. The reply for `ticket` may also come with a later decision, as for a JoinGroup that waits for
    /// other members.
    fn decide(&mut self, world: &Self::World, ticket: Ticket, command: Self::Command) -> Decision<Self>;

    /// Whether a command is useless if nothing can be written. Such a command is then refused at once. Any other
    /// command that still writes a record forces the machine to be loaded from the log again.
    fn needs_write(&self, _: &Self::Command) -> bool {
        false
    }

    /// Whether a reply depends on no record, and so need not wait until earlier ones are committed.
    fn is_immediate(_: &Self::Reply) -> bool {
        false
    }

    /// A timer has expired. It may be out of date, and then has no effect.
    fn expire(&mut self, world: &Self::World, timer: Self::Timer) -> Decision<Self>;

    /// Changes the state by one record. It is called for new records and for those in the log, and cannot refuse
    /// either.
    fn apply(&mut self, record: &Self::Record);

    /// Applies a record of a transaction that is still open. Only the group coordinator has such records.
    fn apply_pending(&mut self, _: ProducerId, record: &Self::Record) {
        self.apply(record);
    }

    /// The producer's transaction has ended in this partition.
    fn transaction_ended(&mut self, _: ProducerId, _committed: bool) {}

    /// Called while the log is loaded, if offsets are missing before the next record. Compaction leaves such gaps.
    fn note_gap(&mut self) {}

    /// Called when all records of the log have been applied. Commands follow after this.
    fn loaded(&mut self, world: &Self::World) -> Decision<Self>;
}

/// How a machine's records are encoded.
pub trait Written: Sized {
    /// Writes the key, followed by the value. Returns the end of the key, and whether there is a value. A record
    /// without a value is a tombstone.
    fn write(&self, writer: &mut Writer) -> (usize, bool);

    /// Returns the key and the value as separate buffers. The value is `None` for a tombstone.
    fn encode(&self) -> Result<(Bytes, Option<Bytes>), TooLong> {
        let mut writer = Writer::with_capacity(128);
        let (key_end, has_value) = self.write(&mut writer);
        let mut key = writer.into_bytes()?;
        let value = key.split_off(key_end);
        Ok((key, has_value.then_some(value)))
    }

    /// Returns `None` for a record type that this release does not know.
    fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<Self>, DecodeError>;
}

/// Generates the enum `Record` and its codec. Each line of its argument has a variant, the types of its key and value,
/// and a function that chooses the version in which a value is written. After `|` comes an older type of key with the
/// same fields, which is only read.
#[macro_export]
macro_rules! machine_records {
    ($($name:ident($key:ident $(| $older:ident)?, $value:ident) $version:expr;)*) => {
        // One record of the topic: its key, and its value or `None` for a tombstone.
        #[derive(Clone, Debug, PartialEq)]
        pub enum Record {
            $($name($key, Option<$value>),)*
        }

        impl $crate::machine::Written for Record {
            fn decode(
                key: bytes::Bytes,
                value: Option<bytes::Bytes>,
            ) -> Result<Option<Record>, ottla_messages::wire::DecodeError> {
                let mut key = ottla_messages::wire::Reader::new(key);
                match key.i16()? {
                    $(<$key as ottla_messages::Message>::KEY $(| <$older as ottla_messages::Message>::KEY)? => {
                        use ottla_messages::Message as _;
                        let key = $key::decode(&mut key, 0)?;
                        let value = value.map($crate::machine::versioned::<$value>).transpose()?;
                        Ok(Some(Record::$name(key, value)))
                    })*
                    _ => Ok(None),
                }
            }

            fn write(&self, writer: &mut ottla_messages::writer::Writer) -> (usize, bool) {
                match self {
                    $(Record::$name(key, value) => {
                        use ottla_messages::Message as _;
                        writer.i16($key::KEY);
                        key.encode(writer, 0);
                        let key_end = writer.len();
                        if let Some(value) = value {
                            let version: fn(&$value) -> i16 = $version;
                            let version = version(value);
                            writer.i16(version);
                            value.encode(writer, version);
                        }
                        (key_end, value.is_some())
                    })*
                }
            }
        }
    };
}

pub use machine_records as records;

/// Decodes a value, which begins with its version in two bytes. An unknown version is an error.
pub fn versioned<V: Message>(bytes: Bytes) -> Result<V, DecodeError> {
    let mut reader = Reader::new(bytes);
    let version = reader.i16()?;
    if !(V::FIRST_VERSION..=V::LAST_VERSION).contains(&version) {
        return Err(DecodeError::BadTag);
    }
    V::decode(&mut reader, version)
}

/// A background task: expensive work that needs no access to the machine. Its result is handled as another command.
pub type BackgroundJob<M> = Box<dyn FnOnce() -> <M as Machine>::Command + Send>;

/// Result of a command or a timer.
pub struct Decision<M: Machine> {
    /// Records to append and to apply. They must be in one batch, which may also contain records of other commands.
    pub records: Vec<M::Record>,
    /// Replies by the command that they belong to. They may be sent once all records that were applied so far are
    /// committed.
    pub replies: Vec<(Ticket, M::Reply)>,
    /// Timers to set. A new time replaces an earlier one for the same timer, and `None` stops the timer.
    pub timers: Vec<(M::Timer, Option<Uptime>)>,
    /// Work to run in the background, so that other commands need not wait for it.
    pub jobs: Vec<BackgroundJob<M>>,
    /// What the runtime logs. `apply` cannot return any, so loading a log repeats none.
    pub events: Vec<M::Event>,
}

impl<M: Machine> Default for Decision<M> {
    fn default() -> Decision<M> {
        Decision {
            records: Vec::new(),
            replies: Vec::new(),
            timers: Vec::new(),
            jobs: Vec::new(),
            events: Vec::new(),
        }
    }
}

impl<M: Machine> Decision<M> {
    /// A decision without any effect. The following methods add to it.
    pub fn none() -> Decision<M> {
        Decision::default()
    }

    pub fn record(mut self, record: M::Record) -> Decision<M> {
        self.records.push(record);
        self
    }

    pub fn reply(mut self, ticket: Ticket, reply: M::Reply) -> Decision<M> {
        self.replies.push((ticket, reply));
        self
    }

    pub fn timer(mut self, timer: M::Timer, at: Uptime) -> Decision<M> {
        self.timers.push((timer, Some(at)));
        self
    }

    pub fn stop_timer(mut self, timer: M::Timer) -> Decision<M> {
        self.timers.push((timer, None));
        self
    }

    /// Delays all timers of this decision until at least this time.
    pub fn not_before(mut self, earliest: Uptime) -> Decision<M> {
        let set = self.timers.iter_mut().filter_map(|(_, at)| at.as_mut());
        set.for_each(|at| *at = earliest.max(*at));
        self
    }

    /// Appends another decision. Its records come later, and its timers override those of this one.
    pub fn and(mut self, other: Decision<M>) -> Decision<M> {
        self.records.extend(other.records);
        self.replies.extend(other.replies);
        self.timers.extend(other.timers);
        self.jobs.extend(other.jobs);
        self.events.extend(other.events);
        self
    }
}
