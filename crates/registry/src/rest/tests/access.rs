use super::*;
use Operation::{Alter, AlterConfigs, Delete, Describe, Write};

const CLUSTER: &str = "kafka-cluster";

#[test]
fn each_request_needs_exactly_its_permissions() {
    let mut world = World::default();
    let guid = world.call("POST /subjects/t-value/versions", fixed(1, ""))["guid"].clone();
    world.register("common", fixed(2, ""));
    world.register("u-key", referrer("common"));
    world.call("PUT /config/short", json!({"alias": "t-value"}));
    world.call("PUT /mode/i", json!({"mode": "IMPORT"}));
    let none = || json!({});
    let by_guid = format!("GET /schemas/guids/{}", guid.as_str().unwrap());
    let reads = [
        "GET /schemas/ids/1",
        "GET /schemas/ids/1/schema?subject=u-key",
        "GET /schemas/ids/1/subjects",
        "GET /schemas/ids/1/versions",
        &by_guid,
        "GET /subjects/t-value/versions",
        "GET /subjects/:.:t-value/versions/1",
        "GET /subjects/t-value/versions/1/schema",
        "GET /subjects/t-value/versions/1/referencedby",
        "POST /subjects/t-value",
        "POST /compatibility/subjects/t-value/versions",
        "GET /config/t-value?defaultToGlobal=true",
        "GET /mode/t-value?defaultToGlobal=true",
    ];
    let others = [
        ("POST /subjects/t-key/versions", fixed(1, ""), vec![(Write, "t")]),
        (
            "POST /subjects/v/versions",
            referrer("common"),
            vec![(Write, "v"), (Describe, "common")],
        ),
        (
            "GET /schemas/ids/3?format=resolved",
            none(),
            vec![(Describe, "u"), (Describe, "common")],
        ),
        (
            "GET /subjects/short/versions/1",
            none(),
            vec![(Describe, "short"), (Describe, "t")],
        ),
        ("DELETE /subjects/t-value", none(), vec![(Delete, "t")]),
        ("DELETE /subjects/t-value/versions/1", none(), vec![(Delete, "t")]),
        ("PUT /config/t-value", none(), vec![(AlterConfigs, "t")]),
        ("DELETE /mode/i", none(), vec![(AlterConfigs, "i")]),
        ("PUT /config", none(), vec![(AlterConfigs, CLUSTER)]),
        ("DELETE /config/:.:", none(), vec![(AlterConfigs, CLUSTER)]),
        (
            "PUT /mode/v",
            json!({"mode": "IMPORT"}),
            vec![(AlterConfigs, "v"), (Alter, CLUSTER)],
        ),
        (
            "POST /subjects/i/versions",
            with(fixed(3, ""), "id", json!(9)),
            vec![(Write, "i"), (Alter, CLUSTER)],
        ),
    ];
    for (request, body, needed) in reads
        .map(|read| (read, fixed(1, ""), vec![(Describe, "t")]))
        .into_iter()
        .chain(others)
    {
        world.rights = Rights(Some(needed.clone()));
        assert_eq!(world.refusal(request, body.clone()), None, "{request}");
        for missing in &needed {
            world.rights = Rights(Some(needed.iter().copied().filter(|right| right != missing).collect()));
            assert_eq!(
                world.refusal(request, body.clone()),
                Some(Code::Denied),
                "{request} {missing:?}"
            );
        }
    }
}

#[test]
fn responses_name_no_hidden_subject() {
    let mut world = World::default();
    world.register("hidden", fixed(1, ""));
    world.register("shown", fixed(1, ""));
    world.rights = Rights(Some(vec![(Describe, "shown")]));
    for path in [
        "subjects",
        "schemas",
        "ottla/subjects",
        "schemas/ids/1?subject=hidden",
        "schemas/ids/1/versions",
    ] {
        let response = world.run(&format!("GET /{path}")).to_string();
        assert!(
            response.contains("shown") && !response.contains("hidden"),
            "{path}: {response}"
        );
    }
}
