//! All subjects, versions and settings at one offset of the topic. A clone is cheap, so each request works on a state
//! of its own, without a lock.

use crate::model::content::{Content, Guid};
use crate::model::fields::{Object, PackedObject};
use crate::model::records::{Record, SchemaValue};
use crate::model::settings::{LEVEL, Level, Mode};
use imbl::OrdMap;
use ottla_types::Timestamp;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

/// About how much memory a version or a setting takes besides its texts.
const ENTRY_BYTES: usize = 600;

/// One version of a subject.
pub struct Version {
    pub subject: Arc<str>,
    pub number: i32,
    pub timestamp: Timestamp,
    pub value: SchemaValue,
    /// A hash of `Schema::identity`, from its first use on. `None` if the schema cannot be parsed.
    pub identity: OnceLock<Option<u128>>,
}

impl Deref for Version {
    type Target = SchemaValue;

    fn deref(&self) -> &SchemaValue {
        &self.value
    }
}

impl Version {
    /// The record that replaces this version.
    pub fn record(&self, value: Option<SchemaValue>) -> Record {
        Record::Schema {
            subject: self.subject.to_string(),
            version: self.number,
            value,
        }
    }

    pub fn soft_deleted(&self) -> SchemaValue {
        SchemaValue {
            is_deleted: true,
            ..self.value.clone()
        }
    }

    fn keys(&self) -> impl Iterator<Item = Key> {
        let own = [
            List::All,
            List::Id(self.id),
            List::guid(self.guid),
            List::guid(self.content.guid()),
        ];
        let referenced = self
            .content
            .references
            .iter()
            .map(|it| List::referrers(&it.subject, it.version));
        own.into_iter()
            .chain(referenced)
            .map(|list| (list, self.subject.clone(), self.number))
    }

    fn size(&self) -> usize {
        ENTRY_BYTES + self.subject.len() + self.content.size()
    }
}

/// A version is filed in several lists, each sorted by subject and number. Those that are named by a hash may also
/// contain other versions.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum List {
    All,
    Id(i32),
    Guid(u32),
    Referrers(u32),
}

impl List {
    fn guid(guid: Guid) -> List {
        List::Guid(guid.0 as u32)
    }

    fn referrers(subject: &str, number: i32) -> List {
        List::Referrers(BuildHasherDefault::<DefaultHasher>::new().hash_one((subject, number)) as u32)
    }
}

type Key = (List, Arc<str>, i32);

/// What is set for one subject, or for the whole registry.
#[derive(Clone, Default, PartialEq)]
pub struct Settings {
    pub config: Option<Arc<PackedObject>>,
    pub mode: Option<Mode>,
}

/// The content of the registry. Its lists include soft-deleted versions.
#[derive(Clone, Default)]
pub struct State {
    versions: OrdMap<Key, Arc<Version>>,
    settings: OrdMap<Option<String>, Settings>,
    /// The highest id that was ever used.
    pub highest_id: i32,
    /// The ids from before a test has reset the topic, with their GUIDs. Serializers may still use them.
    pub earlier_ids: Arc<BTreeMap<i32, u128>>,
    /// About how much memory all this takes.
    pub bytes: usize,
}

impl State {
    pub fn version(&self, subject: &str, number: i32) -> Option<&Version> {
        self.versions.get(&(List::All, subject.into(), number)).map(Arc::as_ref)
    }

    pub fn versions(&self, subject: &str) -> impl DoubleEndedIterator<Item = &Version> + use<'_> {
        self.of_subject(List::All, subject)
    }

    /// Returns about how much memory the versions of a subject take, including the soft-deleted ones.
    pub fn bytes_of(&self, subject: &str) -> usize {
        self.versions(subject).map(Version::size).sum()
    }

    pub fn live_versions(&self, subject: &str) -> impl DoubleEndedIterator<Item = &Version> + use<'_> {
        self.versions(subject).filter(|version| !version.is_deleted)
    }

    /// The versions of all subjects that start with this.
    pub fn with_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Version> {
        self.list(List::All, prefix)
            .take_while(move |version| version.subject.starts_with(prefix))
    }

    /// The versions of one subject, or of all.
    pub fn in_scope<'a>(&'a self, subject: Option<&'a str>) -> impl Iterator<Item = &'a Version> {
        let all = self.list(List::All, subject.unwrap_or_default());
        all.take_while(move |version| subject.is_none_or(|subject| *version.subject == *subject))
    }

    pub fn with_id(&self, id: i32) -> impl Iterator<Item = &Version> {
        self.list(List::Id(id), "")
    }

    /// The versions with this id or a higher one.
    pub fn with_id_from(&self, id: i32) -> impl Iterator<Item = &Version> {
        let entries = self.versions.range::<_, Key>((List::Id(id), "".into(), i32::MIN)..);
        entries.map_while(|(key, version)| matches!(key.0, List::Id(_)).then_some(&**version))
    }

    /// The id for a new schema: the one that it had before a reset, or else one that no schema has ever had.
    pub fn free_id(&self, guid: Guid) -> Option<i32> {
        let mut earlier = self
            .earlier_ids
            .iter()
            .filter(|(_, known)| **known == guid.0)
            .map(|(id, _)| *id);
        let highest = self
            .earlier_ids
            .keys()
            .next_back()
            .map_or(self.highest_id, |id| self.highest_id.max(*id));
        earlier
            .find(|id| self.with_id(*id).next().is_none())
            .or(highest.checked_add(1))
    }

    pub fn with_id_in(&self, id: i32, subject: &str) -> impl DoubleEndedIterator<Item = &Version> + use<'_> {
        self.of_subject(List::Id(id), subject)
    }

    pub fn with_guid(&self, guid: Guid) -> impl Iterator<Item = &Version> {
        self.list(List::guid(guid), "")
            .filter(move |version| version.guid == guid)
    }

    /// Any version with this content.
    pub fn with_content(&self, content: &Content) -> Option<&Version> {
        self.list(List::guid(content.guid()), "")
            .find(|version| *version.content == *content)
    }

    pub fn with_content_in(&self, content: &Content, subject: &str) -> Vec<&Version> {
        let similar = self.of_subject(List::guid(content.guid()), subject);
        similar.filter(|version| *version.content == *content).collect()
    }

    pub fn referrers<'a>(&'a self, of: &'a Version) -> impl Iterator<Item = &'a Version> {
        self.list(List::referrers(&of.subject, of.number), "")
            .filter(|version| {
                let mut references = version.content.references.iter();
                references.any(|it| it.subject == *of.subject && it.version == of.number)
            })
    }

    /// Only what is set for exactly this subject. `None` means the whole registry.
    pub fn settings(&self, subject: Option<&str>) -> Settings {
        self.settings
            .get(&subject.map(str::to_owned))
            .cloned()
            .unwrap_or_default()
    }

    /// The config that applies: each field comes from the subject, or else from the registry.
    pub fn config(&self, subject: Option<&str>) -> Object {
        let mut config = Object::from_iter([(LEVEL.to_owned(), Level::DEFAULT.into())]);
        for scope in [None, subject] {
            config.extend(self.settings(scope).config.iter().flat_map(|own| own.unpack()));
        }
        config
    }

    /// The mode that applies.
    pub fn mode(&self, subject: Option<&str>) -> Mode {
        match self.settings(None).mode {
            Some(Mode::ReadOnlyOverride) => Mode::ReadOnlyOverride,
            global => self.settings(subject).mode.or(global).unwrap_or(Mode::ReadWrite),
        }
    }

    pub fn apply(&mut self, record: Record, timestamp: Timestamp) {
        match record {
            Record::Schema {
                subject,
                version,
                value,
            } => self.replace(&subject, version, value, timestamp),
            Record::Config { subject, value } => self.change_settings(subject, |own| own.config = value.map(Arc::new)),
            Record::Mode { subject, value } => self.change_settings(subject, |own| own.mode = value),
            Record::DeleteSubject { subject, value } => {
                let before = self.clone();
                for old in before.live_versions(&subject).filter(|old| Some(old.number) <= value) {
                    self.replace(&subject, old.number, Some(old.soft_deleted()), old.timestamp);
                }
            }
            Record::ClearSubject { subject } => {
                let before = self.clone();
                for old in before.in_scope(subject.as_deref()).filter(|old| old.is_deleted) {
                    self.replace(&old.subject, old.number, None, timestamp);
                }
            }
            Record::HighestId(id) => self.highest_id = self.highest_id.max(id),
        }
    }

    fn replace(&mut self, subject: &str, number: i32, value: Option<SchemaValue>, timestamp: Timestamp) {
        let subject = Arc::<str>::from(subject);
        if let Some(old) = self.versions.get(&(List::All, subject.clone(), number)).cloned() {
            self.bytes -= old.size();
            for key in old.keys() {
                self.versions.remove(&key);
            }
        }
        let Some(value) = value else { return };
        let identity = OnceLock::new();
        let version = Arc::new(Version {
            subject,
            number,
            timestamp,
            value,
            identity,
        });
        self.highest_id = self.highest_id.max(version.id);
        self.bytes += version.size();
        for key in version.keys() {
            self.versions.insert(key, version.clone());
        }
    }

    fn change_settings(&mut self, subject: Option<String>, change: impl FnOnce(&mut Settings)) {
        let fixed = ENTRY_BYTES + subject.as_ref().map_or(0, String::len);
        let size = |settings: &Settings| fixed + settings.config.as_ref().map_or(0, |config| config.text().len());
        let old = self.settings.remove(&subject);
        self.bytes -= old.as_ref().map_or(0, size);
        let mut settings = old.unwrap_or_default();
        change(&mut settings);
        if settings != Settings::default() {
            self.bytes += size(&settings);
            self.settings.insert(subject, settings);
        }
    }

    /// A list, from this subject on.
    fn list(&self, list: List, from: &str) -> impl Iterator<Item = &Version> + use<'_> {
        let entries = self.versions.range::<_, Key>((list, from.into(), i32::MIN)..);
        entries.map_while(move |(key, version)| (key.0 == list).then_some(&**version))
    }

    fn of_subject(&self, list: List, subject: &str) -> impl DoubleEndedIterator<Item = &Version> + use<'_> {
        let subject = Arc::<str>::from(subject);
        let entries = self
            .versions
            .range((list, subject.clone(), i32::MIN)..=(list, subject, i32::MAX));
        entries.map(|(_, version)| &**version)
    }
}
