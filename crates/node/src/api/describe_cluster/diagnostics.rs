//! Ottla's extension of DescribeCluster, with which `ottla doctor`, `ottla clients` and the web UI ask a broker about
//! itself and its clients.

use crate::services::Services;
use crate::session::context::Context;
use ottla_decisions::auth::authorizer::Requester;
use ottla_decisions::auth::resource::{Operation, Resource, ResourceType};
use ottla_decisions::quota::clients::{Use, quota};
use ottla_messages::describe_cluster_request::DiagnosticsScope;
use ottla_messages::describe_cluster_response::{ClientEvent, Denial, DescribedClient, Diagnostics};
use ottla_system::{Instant, spawn_blocking};
use ottla_types::protocol::client_event::ClientEventKind;
use ottla_types::{ErrorCode, topics};

pub async fn describe(cx: &Context, services: &Services, scope: DiagnosticsScope) -> Result<Diagnostics, ErrorCode> {
    let (metadata, now) = (&services.metadata, services.process.clock.uptime());
    let mut diagnostics = Diagnostics {
        node_id: metadata.node_id,
        timestamp: services.process.clock.now(),
        shows_all_topics: cx.would_allow(Operation::Describe, Resource::Topic(topics::TRANSACTION_STATE)),
        shows_all_transactions: cx.would_allow(Operation::Describe, Resource::TransactionalId("any-transactional-id")),
        controller_age_ms: metadata.membership_times.controller_age_ms(now),
        broker_states: metadata.membership_times.broker_states(&metadata.image(), now),
        ..Diagnostics::default()
    };
    if !scope.include_clients {
        return Ok(diagnostics);
    }
    // Brokers ask each other for the groups of a consumer.
    let is_node = cx.would_allow(Operation::ClusterAction, Resource::Cluster);
    if !is_node && !cx.allows(Operation::Describe, Resource::Cluster) {
        return Err(ErrorCode::ClusterAuthorizationFailed);
    }
    let _turn = services.coordinators.limits.large_responses.acquire().await;
    let clients = services.request_log.clients.clone();
    let describing = spawn_blocking(move || clients.describe(scope.client_id.as_deref(), Instant::now()));
    let (mut clients, omitted) = describing.await.map_err(|_| ErrorCode::UnknownServerError)?;
    for client in &mut clients {
        let mut events = std::mem::take(&mut client.events);
        for event in &mut events {
            event.is_resolved = is_resolved(services, client, event);
        }
        client.events = events;
        if !is_node {
            hide_forbidden_names(cx, client);
        }
    }
    (diagnostics.clients, diagnostics.omitted_clients) = (clients, omitted as i32);
    Ok(diagnostics)
}

/// Returns true if the cause of an event is known to be gone, so that `ottla doctor` confirms a fix at once.
fn is_resolved(services: &Services, client: &DescribedClient, event: &ClientEvent) -> bool {
    if let Some(exceeded) = &event.quota {
        let image = services.metadata.image();
        let current = Use::from_key(&exceeded.key).map(|what| quota(&image, what, &client.user, &client.client_id));
        return current.is_some_and(|current| current.is_none_or(|current| current.limit > exceeded.limit));
    }
    if let Some(denial) = &event.denial {
        return is_allowed_now(services, client, denial) == Some(true);
    }
    // A connection has this client's name only after it has authenticated.
    event.kind == ClientEventKind::AuthenticationFailed.name()
        && (0..event.occurrences.last_age_ms).contains(&client.last_connect_age_ms)
}

fn is_allowed_now(services: &Services, client: &DescribedClient, denial: &Denial) -> Option<bool> {
    let requester = Requester {
        principal: format!("User:{}", client.user),
        host: client.address.parse().ok()?,
    };
    let (operation, resource) = (Operation::from_code(denial.operation)?, resource_of(denial)?);
    let (authorizer, image) = (services.security.authorizer.as_ref()?, services.metadata.image());
    Some(
        authorizer
            .authorize(image.acls(), &requester, operation, resource)
            .allows(),
    )
}

fn resource_of(denial: &Denial) -> Option<Resource<'_>> {
    Resource::new(ResourceType::from_code(denial.resource_type)?, &denial.resource)
}

/// Removes the topics, groups and transactional ids that the caller may not describe.
fn hide_forbidden_names(cx: &Context, client: &mut DescribedClient) {
    let is_visible =
        |resource: Resource<'_>| resource.name().is_empty() || cx.would_allow(Operation::Describe, resource);
    client.groups.retain(|group| is_visible(Resource::Group(group)));
    client.written_topics.retain(|topic| is_visible(Resource::Topic(topic)));
    client
        .transactional_ids
        .retain(|id| is_visible(Resource::TransactionalId(id)));
    for event in &mut client.events {
        let named = [
            Resource::Topic(&event.topic),
            Resource::Group(&event.group),
            Resource::TransactionalId(&event.transactional_id),
        ];
        let denied = event.denial.as_ref().and_then(resource_of);
        if !named.into_iter().chain(denied).all(is_visible) {
            *event = ClientEvent {
                kind: event.kind.clone(),
                error_code: event.error_code,
                api: event.api.clone(),
                occurrences: event.occurrences.clone(),
                is_resolved: event.is_resolved,
                ..ClientEvent::default()
            };
        }
    }
}
