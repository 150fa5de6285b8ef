//! ListTransactions (key 66, v0–2): the transactions that this broker coordinates.
//!
//! v1 can select transactions that have been open for a long time, and v2 those whose transactional id matches a
//! pattern.

use crate::services::Coordination;
use crate::session::context::Context;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::group::consumer::Pattern;
use ottla_decisions::transaction::{Filter, Listed, TransactionStatus};
use ottla_messages::list_transactions_request::ListTransactionsRequest;
use ottla_messages::list_transactions_response::{ListTransactionsResponse, TransactionState};
use ottla_system::blocking::may_take_long;
use ottla_system::spawn_blocking;
use ottla_types::ErrorCode;
use std::sync::Arc;

pub async fn handle(
    cx: &Context,
    coordinators: &Coordination,
    request: ListTransactionsRequest,
) -> ListTransactionsResponse {
    let refuse = |error: ErrorCode| ListTransactionsResponse {
        error_code: error.code(),
        ..ListTransactionsResponse::default()
    };
    let pattern = request.transactional_id_pattern.filter(|pattern| !pattern.is_empty());
    // The semaphore is never closed.
    let turn = match &pattern {
        Some(_) => coordinators.limits.matching.clone().acquire_owned().await.ok(),
        None => None,
    };
    let Ok(pattern) = pattern
        .map(|pattern| may_take_long(|| Pattern::compile(&pattern)))
        .transpose()
    else {
        return refuse(ErrorCode::InvalidRegularExpression);
    };
    // A state that does not exist is no error. It is only reported back in the response.
    let unknown_state_filters = request
        .state_filters
        .iter()
        .filter(|name| !TransactionStatus::is_name(name));
    let unknown_state_filters = unknown_state_filters.cloned().collect();
    let filter = Filter {
        states: request.state_filters.into_iter().collect(),
        producer_ids: request.producer_id_filters.into_iter().collect(),
        longer_than_ms: (request.duration_filter >= 0).then_some(request.duration_filter),
    };
    let _collecting = coordinators.limits.listings.acquire().await;
    let mut listed = Vec::new();
    let show = |part: Listed| listed.extend(part.transactions);
    if let Err(error) = coordinators.transactions.list(Arc::new(filter), show).await {
        return refuse(error);
    }
    if let Some(pattern) = pattern {
        let matched = spawn_blocking(move || {
            listed.retain(|listed| pattern.matches(&listed.id));
            // The permit is kept until the work is done, even if the client disconnects.
            drop(turn);
            listed
        });
        let Ok(matched) = matched.await else {
            return refuse(ErrorCode::UnknownServerError);
        };
        listed = matched;
    }
    // Transactions that the client may not describe are left out without an error.
    listed.retain(|listed| cx.would_allow(Operation::Describe, Resource::TransactionalId(&listed.id)));
    let states = listed.into_iter().map(|listed| TransactionState {
        transactional_id: listed.id,
        producer_id: listed.producer_id,
        transaction_state: listed.state.name().into(),
    });
    ListTransactionsResponse {
        unknown_state_filters,
        transaction_states: states.collect(),
        ..ListTransactionsResponse::default()
    }
}
