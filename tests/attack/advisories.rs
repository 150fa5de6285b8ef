//! Security advisories of Apache Kafka from 2022 to 2026. Each attack is tested in this file or in the named test.
//!
//! | CVE | problem | tested by |
//! |---|---|---|
//! | 2022-34917, 2026-111108 | a few bytes claim a huge list | `program/frames.rs`: invalid_counts_and_lengths_in_requests_do_not_crash_the_broker |
//! | 2026-111115 | no limit for tagged fields before authentication | `program/frames.rs`: a_million_unknown_tagged_fields_are_skipped |
//! | 2023-34455 | a batch claims a huge uncompressed size | `program/frames.rs`: batches_with_wrong_header_fields_are_refused |
//! | 2023-25194, 2025-27818, 2025-27819 | login modules that load code | here |
//! | 2024-31141 | a configuration can read any file or variable | `program/start_up.rs`: config_providers_read_files_folders_and_the_environment |
//! | 2026-112375 | a dynamic config reveals the content of a file | `program/dynamic_secrets.rs` |
//! | 2024-56128 | SCRAM does not check the nonce | `crates/decisions/src/auth/sasl/scram.rs` |
//! | 2025-27817 | the URL of a token provider may be any address or file | `crates/security/src/oauth/client_settings.rs` |
//! | 2026-33557, 2026-110985 | unsigned tokens | `program/bearer.rs`: a_broker_that_cannot_verify_oauthbearer_tokens_does_not_start |
//! | 2026-41115 | who may describe a group | `protocol-tests/access/10-decisions.txt` |
//! | 2026-83525 | the first topic of an empty list | here |
//! | 2026-111073 | compressed client metrics expand to a huge size | here |

use crate::support::client::BROKER;
use crate::support::{Start, TestFolder, roles, users};
use ottla_messages::fetch_snapshot_request::FetchSnapshotRequest;
use ottla_messages::fetch_snapshot_response::FetchSnapshotResponse;
use ottla_messages::push_telemetry_request::PushTelemetryRequest;
use ottla_messages::push_telemetry_response::PushTelemetryResponse;
use ottla_records::compress::Codec;

const INVALID_REQUEST: i16 = 42;

#[test]
fn jaas_login_modules_that_load_code_are_refused() {
    let folder = TestFolder::make();
    let key = "listener.name.sasl_plaintext.plain.sasl.jaas.config";
    let broker = users::broker(&folder.join("data")).start();
    let mut admin = users::come(broker.address(), "admin");
    for class in ["JndiLoginModule", "LdapLoginModule"] {
        let login = format!("com.sun.security.auth.module.{class} required user.provider.url=\"ldap://127.0.0.1/x\";");
        let start = users::broker(&folder.join(class)).set(key, &login);
        let said = start.try_start().err().expect("it does not start");
        assert!(
            said.contains(&format!(
                "No LoginModule found for com.sun.security.auth.module.{class}"
            )),
            "{said}"
        );
        assert_eq!(admin.set_config(BROKER, "1", key, &login).unwrap(), INVALID_REQUEST);
    }
    users::come(broker.address(), "alice");
}

#[test]
fn an_empty_fetch_snapshot_request_does_not_crash_the_controller() {
    let folder = TestFolder::make();
    roles::format(folder.path(), 100, roles::CLUSTER, &["controller"]);
    let controller = roles::controller(folder.path()).start();
    for _ in 0..2 {
        let mut client = controller.client();
        let answer: FetchSnapshotResponse = client.call(1, &FetchSnapshotRequest::default()).unwrap();
        assert_eq!(answer.error_code, INVALID_REQUEST);
    }
}

#[test]
fn client_metrics_that_decompress_to_a_huge_size_take_little_memory() {
    const SIZE: usize = 1 << 30;
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).start();
    let mut client = broker.client();
    let metrics = zstd::bulk::compress(&vec![0; SIZE], 1).unwrap();
    let request = PushTelemetryRequest {
        compression_type: Codec::Zstd as i8,
        metrics: metrics.into(),
        ..PushTelemetryRequest::default()
    };
    let answer: PushTelemetryResponse = client.call(0, &request).unwrap();
    assert_ne!(answer.error_code, 0);
    assert!(broker.memory().is_none_or(|memory| memory.peak < SIZE / 4));
}
