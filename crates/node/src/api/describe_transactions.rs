//! DescribeTransactions (key 65, v0): the state of the transactions with the given transactional ids (KIP-664).

use crate::api_common::duplicates::each_once;
use crate::services::{Coordination, Metadata};
use crate::session::context::Context;
use compact_str::CompactString;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::transaction::{Command, Reply};
use ottla_messages::describe_transactions_request::DescribeTransactionsRequest;
use ottla_messages::describe_transactions_response::{DescribeTransactionsResponse, TransactionState};
use ottla_types::ErrorCode;

pub async fn handle(
    cx: &Context,
    metadata: &Metadata,
    coordinators: &Coordination,
    request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let mut transaction_states = Vec::new();
    for id in each_once(request.transactional_ids) {
        let described = describe(cx, metadata, coordinators, id.clone()).await;
        transaction_states.push(described.unwrap_or_else(|error| TransactionState {
            error_code: error.code(),
            transactional_id: id,
            ..TransactionState::default()
        }));
    }
    DescribeTransactionsResponse {
        transaction_states,
        ..DescribeTransactionsResponse::default()
    }
}

/// Asks the coordinator of one transactional id. Topics that the client may not describe are left out of the result.
async fn describe(
    cx: &Context,
    metadata: &Metadata,
    coordinators: &Coordination,
    id: CompactString,
) -> Result<TransactionState, ErrorCode> {
    if !cx.allows(Operation::Describe, Resource::TransactionalId(&id)) {
        return Err(ErrorCode::TransactionalIdAuthorizationFailed);
    }
    if id.is_empty() {
        return Err(ErrorCode::InvalidRequest);
    }
    let command = Command::Describe(id.clone());
    match coordinators.transactions.run(&metadata.image(), &id, command).await? {
        Reply::Described(mut state) => {
            let topics = &mut state.topics;
            topics.retain(|topic| cx.would_allow(Operation::Describe, Resource::Topic(&topic.topic)));
            Ok(state)
        }
        _ => Err(ErrorCode::UnknownServerError),
    }
}
