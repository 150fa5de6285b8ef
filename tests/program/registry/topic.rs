//! The topic `_schemas`: its format, and what the registry does if others have made or use it.

use super::*;
use crate::support::embedded::Controlled;
use crate::support::{TestFolder, tool};
use ottla_embedded::Cluster;

const CONFLUENTS: &str = r#"{"keytype":"NOOP","magic":0}|null
{"keytype":"SCHEMA","subject":"s","version":1,"magic":0}|{"subject":"s","version":1,"id":21,"schema":"\"int\""}
{"keytype":"CONTEXT","tenant":"default","context":".c","magic":0}|{}
{"keytype":"SCHEMA","subject":":.c:s","version":1,"magic":1}|{"subject":":.c:s","version":1,"id":21,"schema":"\"null\""}
no JSON|at all
{"keytype":"SCHEMA","subject":"gone","version":1,"magic":1}|{"subject":"gone","version":1,"id":30,"schema":"\"bytes\""}
{"keytype":"DELETE_SUBJECT","subject":"gone","magic":0}|{"subject":"gone","version":1}
{"keytype":"CLEAR_SUBJECT","subject":"gone","magic":0}|{"subject":"gone"}
{"keytype":"CONFIG","subject":null,"magic":0}|{"compatibilityLevel":"BACKWARD_TRANSITIVE"}
"#;

fn write_confluents(port: u16) {
    let options = ["parse.key=true", "key.separator=|", "null.marker=null"].join(" --reader-property ");
    tool::feed(
        port,
        &format!("console-producer --topic _schemas --reader-property {options}"),
        CONFLUENTS,
    );
}

#[test]
fn an_existing_topic_is_taken_over_and_continued_in_confluents_format() {
    let folder = TestFolder::make();
    let (broker, rest) = start(Start::on(folder.path()).set("offsets.topic.replication.factor", "3"));
    assert_eq!(rest.get("/subjects"), json!([]));
    tool::ask(broker.port, "topics --create --topic _schemas");
    write_confluents(broker.port);
    assert_eq!(rest.get("/subjects?deleted=true"), json!(["s"]));
    assert_eq!(rest.get("/schemas/ids/21/schema"), "int");
    assert_eq!(
        rest.get("/config"),
        json!({"compatibilityLevel": "BACKWARD_TRANSITIVE"})
    );

    let long = json!({"schema": "\"long\""});
    assert_eq!(
        rest.code("POST /subjects/s/versions", &long),
        42205,
        "the topic is not compacted"
    );
    let mut client = broker.client();
    client
        .set_topic_config("_schemas", "cleanup.policy", "compact")
        .unwrap();
    assert_eq!(rest.register("s", &long), 31);
    rest.call("PUT /config/s", &json!({"compatibility": "FULL"}));
    rest.call("DELETE /subjects/s", &Value::Null);
    rest.call("PUT /mode", &json!({"mode": "READONLY"}));
    let read = "console-consumer --topic _schemas --partition 0 --offset 9 --max-messages 4 --formatter-property print.key=true";
    let expected = [
        r#"{"keytype":"SCHEMA","subject":"s","version":2,"magic":1}"#,
        r#"{"subject":"s","version":2,"id":31,"schemaType":"AVRO","schema":"\"long\"","deleted":false}"#,
        r#"{"keytype":"CONFIG","subject":"s","magic":0}"#,
        r#"{"subject":"s","compatibilityLevel":"FULL"}"#,
        r#"{"keytype":"DELETE_SUBJECT","subject":"s","magic":0}"#,
        r#"{"subject":"s","version":2}"#,
        r#"{"keytype":"MODE","magic":0}"#,
        r#"{"mode":"READONLY"}"#,
    ];
    assert_eq!(
        Vec::from_iter(tool::ask(broker.port, read).split_whitespace()),
        expected
    );

    client.delete_topic("_schemas").unwrap();
    assert_eq!(rest.register("s", &long), 1, "a new topic is a new registry");
    assert!(
        broker
            .stop()
            .1
            .contains("offset 3 of _schemas. Contexts are not supported")
    );
}

#[test]
fn nothing_is_written_while_confluents_group_has_members() {
    let folder = TestFolder::make();
    let (broker, rest) = start(Start::on(folder.path()).set("offsets.topic.num.partitions", "1"));
    rest.register("s", &schema("a"));
    let member = format!(
        "console-consumer --topic t --group schema-registry --bootstrap-server 127.0.0.1:{}",
        broker.port
    );
    let member = member.split(' ').fold(Start::bare(), Start::argument).begin();
    let until = |code| wait_for_value(|| rest.code("PUT /config", &json!({"normalize": true})), code);
    until(42205);
    assert_eq!(rest.register("s", &schema("a")), 1);
    member.stop();
    until(200);
}

#[test]
fn deleted_schemas_and_their_ids_do_not_come_back_after_compaction_and_a_restart() {
    let cluster = Controlled::start(Cluster::builder().schema_registry());
    let rest = Rest::at(&cluster.0.schema_registry_url().unwrap());
    assert_eq!(rest.register("first", &schema("a")), 1);
    write_confluents(
        cluster
            .0
            .bootstrap_servers()
            .rsplit_once(':')
            .unwrap()
            .1
            .parse()
            .unwrap(),
    );
    assert_eq!(rest.register("s", &json!({"schema": "\"long\""})), 31);
    rest.call("DELETE /config", &Value::Null);
    rest.call("DELETE /subjects/s", &Value::Null);
    rest.call("DELETE /subjects/s?permanent=true", &Value::Null);
    cluster.call("POST /actions/compact", json!({"topic": "_schemas"}));
    cluster.call("POST /clock", json!({"advance_ms": 30 * 86_400_000_i64}));
    cluster.call("POST /actions/restart", json!({"node": 1}));
    assert_eq!(rest.get("/subjects?deleted=true"), json!(["first"]));
    assert_eq!(rest.get("/config"), json!({"compatibilityLevel": "BACKWARD"}));
    assert_eq!(rest.register("s", &schema("b")), 32);
}
