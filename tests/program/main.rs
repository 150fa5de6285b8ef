//! Tests of the whole program: each starts real processes and uses them as clients and operators do. They share one
//! binary, so that it is linked only once. `cargo test --test program groups::` runs a part of them.

mod accept_loss;
mod access;
mod addresses;
mod audit_log;
mod bearer;
mod bearer_nodes;
mod command_line;
mod completions;
mod configuration;
mod connections;
mod consumer;
mod controller;
mod coordinator_of_transactions;
mod damage;
mod doctor;
mod dynamic;
mod dynamic_secrets;
mod extreme_limits;
mod failover;
mod fetch_sessions;
mod forwarding;
mod frames;
mod groups;
mod image_security;
mod integrity;
mod internal_topics;
mod jaas_errors;
mod joining;
mod kafka_4_4;
mod limits;
mod local_cluster;
mod logins;
mod members;
mod memory;
mod metadata_dir;
mod mirror;
mod monitoring;
mod observer;
mod page;
mod producer;
mod quotas;
mod rare_requests;
mod records;
mod recovery;
mod recovery_points;
#[cfg(feature = "schema-registry")]
mod registry;
mod remote_log;
mod replication;
mod restore;
mod rpk;
mod share_groups;
mod short_forms;
mod start_up;
mod streams_groups;
mod telemetry;
mod test_controls;
mod throttling;
mod tiered;
mod tls;
mod tokens;
mod tool_connections;
mod tool_fixes;
mod tool_output;
mod transactions;
mod unsupported_versions;
mod voter_addresses;

#[allow(dead_code, reason = "other tests need more of it")]
#[path = "../support/mod.rs"]
mod support;
