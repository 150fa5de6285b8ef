//! Deletes versions and subjects. A soft deletion hides them, but their ids still work. Only then can they be deleted
//! permanently.

use crate::error::{Code, Result};
use crate::model::records::Record;
use crate::model::state::Version;
use crate::rest::Outcome;
use crate::rest::call::{Call, no_subject, no_version, version_number};
use ottla_decisions::auth::resource::Operation;

pub fn subject(call: &Call, name: &str) -> Result<Outcome> {
    let subject = call.subject(name, Operation::Delete)?;
    let is_permanent = call.query.flag("permanent");
    let last = call
        .state
        .versions(&subject)
        .next_back()
        .ok_or_else(|| no_subject(&subject))?;
    let is_live = call.state.live_versions(&subject).next_back().is_some();
    if !is_live && !is_permanent {
        return Err(Code::SubjectSoftDeleted.because(already_deleted(&format!("Subject '{subject}'"))));
    }
    call.check_writable(Some(&subject))?;
    let versions = Vec::from_iter(
        call.state
            .versions(&subject)
            .filter(|it| is_permanent || !it.is_deleted),
    );
    for version in &versions {
        check_unreferenced(call, version, is_permanent, &|referrer| {
            referrer.subject == version.subject
        })?;
    }
    let records = if !is_permanent {
        // This covers earlier deletions too, because compaction keeps only the last such record.
        vec![Record::DeleteSubject {
            subject,
            value: Some(last.number),
        }]
    } else if is_live {
        return Err(Code::SubjectNotSoftDeleted.because(still_live(&format!("Subject '{subject}'"))));
    } else {
        versions
            .iter()
            .map(|version| version.record(None))
            .chain(leftovers(call, &subject))
            .collect()
    };
    Ok(Outcome::of(Vec::from_iter(versions.iter().map(|version| version.number))).after(records))
}

pub fn version(call: &Call, name: &str, number: &str) -> Result<Outcome> {
    let subject = call.subject(name, Operation::Delete)?;
    let wanted = version_number(number)?;
    let is_permanent = call.query.flag("permanent");
    call.state
        .versions(&subject)
        .next()
        .ok_or_else(|| no_subject(&subject))?;
    let live = call
        .find(&subject, wanted, |version| !version.is_deleted)
        .filter(|_| !is_permanent);
    let version = live
        .or_else(|| call.find(&subject, wanted, |_| true))
        .ok_or_else(|| no_version(number))?;
    let title = format!("Subject '{subject}' version {}", version.number);
    if version.is_deleted && !is_permanent {
        return Err(Code::VersionSoftDeleted.because(already_deleted(&title)));
    }
    call.check_writable(Some(&subject))?;
    check_unreferenced(call, version, is_permanent, &|_| false)?;
    if !version.is_deleted && is_permanent {
        return Err(Code::VersionNotSoftDeleted.because(still_live(&title)));
    }
    let mut records = vec![version.record((!is_permanent).then(|| version.soft_deleted()))];
    if is_permanent && call.state.versions(&subject).nth(1).is_none() {
        records.extend(leftovers(call, &subject));
    }
    Ok(Outcome::of(version.number).after(records))
}

/// Soft-deleted referrers prevent only a permanent deletion, because consumers may still need them.
pub fn check_unreferenced(
    call: &Call,
    version: &Version,
    is_permanent: bool,
    goes_too: &dyn Fn(&Version) -> bool,
) -> Result<()> {
    let mut referrers = call.state.referrers(version);
    let Some(referrer) = referrers.find(|it| (is_permanent || !it.is_deleted) && !goes_too(it)) else {
        return Ok(());
    };
    let subject = &version.subject;
    let number = version.number;
    let id = referrer.id;
    let kind = if referrer.is_deleted {
        "soft-deleted schema"
    } else {
        "schema"
    };
    Err(Code::StillReferenced.because(format!(
        "The {kind} {id} has a reference to subject '{subject}' version {number}"
    )))
}

/// Tombstones for what remains of a subject without versions.
fn leftovers(call: &Call, subject: &str) -> Vec<Record> {
    let own = call.state.settings(Some(subject));
    let subject = subject.to_owned();
    let config = own.config.map(|_| Record::Config {
        subject: Some(subject.clone()),
        value: None,
    });
    let mode = own.mode.map(|_| Record::Mode {
        subject: Some(subject.clone()),
        value: None,
    });
    config
        .into_iter()
        .chain(mode)
        .chain([Record::DeleteSubject { subject, value: None }])
        .collect()
}

fn already_deleted(title: &str) -> String {
    format!("{title} was soft deleted. Set permanent=true to delete it permanently")
}

fn still_live(title: &str) -> String {
    format!("{title} must be soft deleted before it is deleted permanently")
}
