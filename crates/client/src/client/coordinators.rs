//! Finds the coordinators of groups and transactional ids, and lists all groups.

use crate::client::failure::ClientError;
use crate::client::{BACKOFF, Client, To, requests};
use ottla_messages::list_groups_request::ListGroupsRequest;
use ottla_messages::list_groups_response::ListedGroup;
use ottla_messages::{Message, Request};
use ottla_system::Instant;
use ottla_types::{ErrorCode, NodeId};
use std::collections::BTreeMap;
use tokio::time::sleep;

/// The group or transactional id that a coordinator is needed for.
#[derive(Clone, Copy)]
pub enum CoordinatorKey<'a> {
    Group(&'a str),
    Transactions(&'a str),
}

impl Client {
    /// Sends a request to the coordinator, and retries while the coordinator moves or loads.
    pub async fn ask_coordinator<Q: Request>(
        &mut self,
        call: &str,
        of: CoordinatorKey<'_>,
        request: &Q,
    ) -> Result<Q::Answer, ClientError> {
        let error = |answer: &Q::Answer| answer.first_error().unwrap_or(0);
        self.ask_coordinator_up_to(Q::LAST_VERSION, call, of, request, error)
            .await
    }

    /// Like `ask_coordinator`, but uses no version above `last`. Only the code that `error` finds in an answer can
    /// cause a retry.
    pub async fn ask_coordinator_up_to<Q: Request>(
        &mut self,
        last: i16,
        call: &str,
        of: CoordinatorKey<'_>,
        request: &Q,
        error: fn(&Q::Answer) -> i16,
    ) -> Result<Q::Answer, ClientError> {
        let until = Instant::now() + self.settings.timeout;
        loop {
            let coordinator = self.coordinator(call, of).await?;
            match self.ask_leader(last, call, coordinator, request).await {
                Ok(answer) if !is_retriable(ErrorCode::from_code(error(&answer))) => return Ok(answer),
                Err(failure) if !is_retriable(failure.code) => return Err(failure),
                _ => {}
            }
            if Instant::now() + BACKOFF >= until {
                return Err(ClientError::timeout(call));
            }
            sleep(BACKOFF).await;
        }
    }

    /// Finds the coordinator, and retries while it is moving. `call` names the call that needs it, for error messages.
    pub async fn coordinator(&mut self, call: &str, of: CoordinatorKey<'_>) -> Result<NodeId, ClientError> {
        let call = &format!("{call}(api=FIND_COORDINATOR)");
        let until = Instant::now() + self.settings.timeout;
        loop {
            match self.find_coordinator(call, of).await {
                Err(failure) if is_retriable(failure.code) => {}
                found => return found,
            }
            if Instant::now() + BACKOFF >= until {
                return Err(ClientError::timeout(call));
            }
            sleep(BACKOFF).await;
        }
    }

    /// Like `coordinator`, but makes only one attempt.
    pub async fn find_coordinator(&mut self, call: &str, of: CoordinatorKey<'_>) -> Result<NodeId, ClientError> {
        let found = self.ask(call, To::Anyone, &requests::find_coordinator(of)).await?;
        // Older brokers return the result for a single key outside of the list.
        let (code, message, node) = match found.coordinators.first() {
            Some(one) => (one.error_code, &one.error_message, one.node_id),
            None => (found.error_code, &found.error_message, found.node_id),
        };
        ClientError::check(code, message.as_deref())?;
        Ok(node)
    }

    /// Returns the groups with these states and types, by id. Empty filters match all groups.
    pub async fn groups(
        &mut self,
        states: &[&str],
        types: &[&str],
    ) -> Result<BTreeMap<String, ListedGroup>, ClientError> {
        let texts = |names: &[&str]| names.iter().map(|name| (*name).into()).collect();
        let request = ListGroupsRequest {
            states_filter: texts(states),
            types_filter: texts(types),
        };
        let mut groups = BTreeMap::new();
        let brokers = self.brokers("findAllBrokers").await;
        // Each broker only lists the groups that it coordinates.
        for (broker, _) in brokers.map_err(|cause| cause.hidden_by("Failed to find brokers to send ListGroups"))? {
            let listed = self.ask("listGroups", To::Node(broker), &request).await?;
            ClientError::check(listed.error_code, None)?;
            let listed = listed.groups.into_iter();
            groups.extend(listed.map(|group| (group.group_id.to_string(), group)));
        }
        Ok(groups)
    }
}

/// Whether a request to a coordinator may succeed later, possibly on another broker. A timeout means that the time for
/// the call is over, and the errors of single partitions are for the caller to judge.
pub fn is_retriable(error: ErrorCode) -> bool {
    use ErrorCode::{RequestTimedOut, UnknownTopicId, UnknownTopicOrPartition, UnstableOffsetCommit};
    error.is_retriable_except(&[
        RequestTimedOut,
        UnknownTopicId,
        UnknownTopicOrPartition,
        UnstableOffsetCommit,
    ])
}
