//! Errors that members of all group types can get.

use crate::share::ShareError;
use ottla_types::ErrorCode;

/// An error response to a member. The message is sent to the client and follows Kafka's wording.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub error: ErrorCode,
    pub message: String,
}

impl Refusal {
    pub fn new(error: ErrorCode, message: impl Into<String>) -> Refusal {
        Refusal {
            error,
            message: message.into(),
        }
    }

    pub fn unknown_member(group: &str, member: &str) -> Refusal {
        let message = format!("Member {member} is not a member of group {group}.");
        Refusal::new(ErrorCode::UnknownMemberId, message)
    }

    pub fn unknown_instance(instance: &str) -> Refusal {
        let message = format!("Instance id {instance} is unknown.");
        Refusal::new(ErrorCode::UnknownMemberId, message)
    }

    /// A static member joins while `owner` still has its instance id.
    pub fn unreleased_instance(member: &str, instance: &str, owner: &str) -> Refusal {
        let message = format!(
            "Static member {member} with instance id {instance} cannot join the group because the instance id is owned by {owner} member."
        );
        Refusal::new(ErrorCode::UnreleasedInstanceId, message)
    }

    /// A member joins with an instance id, but its member id already has another one, or none.
    pub fn other_instance(member: &str, instance: &str, known_instance: Option<&str>) -> Refusal {
        let owner = match known_instance {
            Some(known) => format!("a static member with instance id {known}"),
            None => "a dynamic member".to_owned(),
        };
        let message = format!(
            "Member {member} with instance id {instance} cannot join the group because the member id is already used by {owner}."
        );
        Refusal::new(ErrorCode::InvalidRequest, message)
    }

    /// A static member was replaced by `owner`.
    pub fn fenced_instance(member: &str, instance: &str, owner: &str) -> Refusal {
        let message = format!("Static member {member} with instance id {instance} was fenced by member {owner}.");
        Refusal::new(ErrorCode::FencedInstanceId, message)
    }
}

impl From<ErrorCode> for Refusal {
    fn from(error: ErrorCode) -> Refusal {
        Refusal::new(error, error.text())
    }
}

impl From<Refusal> for ShareError {
    fn from(refusal: Refusal) -> ShareError {
        ShareError::new(refusal.error, refusal.message)
    }
}
