use super::*;

const REGISTER: &str = "POST /subjects/s/versions";

#[test]
fn each_level_compares_in_its_directions_with_its_versions() {
    // An Avro int can be read as a long, a long as a float, and a float as a double.
    let of = |kind: &str| json!({"schema": format!("\"{kind}\"")});
    for (level, after_double_and_long, after_int_and_float) in [
        ("NONE", [true, true, true], true),
        ("BACKWARD", [false, true, true], false),
        ("BACKWARD_TRANSITIVE", [false, false, false], false),
        ("FORWARD", [true, true, false], true),
        ("FORWARD_TRANSITIVE", [true, true, false], false),
        ("FULL", [false, true, false], false),
        ("FULL_TRANSITIVE", [false, false, false], false),
    ] {
        let verdict = |history: [&str; 2], next| {
            let mut world = World::default();
            world.call("PUT /config", json!({"compatibility": "NONE"}));
            assert_eq!(history.map(|kind| world.register("s", of(kind))[1]), [1, 2]);
            world.call("PUT /config/s", json!({"compatibility": level}));
            world.call("POST /compatibility/subjects/s/versions", of(next))["is_compatible"] == true
        };
        assert_eq!(
            ["int", "long", "float"].map(|next| verdict(["double", "long"], next)),
            after_double_and_long,
            "{level}"
        );
        assert_eq!(verdict(["int", "float"], "long"), after_int_and_float, "{level}");
    }
}

#[test]
fn a_version_stays_while_a_consumer_may_need_it_as_a_reference() {
    let mut world = World::default();
    world.register("common", fixed(1, ""));
    world.register("s", referrer("common"));
    assert_eq!(world.run("GET /subjects/common/versions/1/referencedby"), json!([2]));
    assert_eq!(
        world.refusal("DELETE /subjects/common/versions/1", json!({})),
        Some(Code::StillReferenced)
    );
    world.run("DELETE /subjects/s");
    world.run("DELETE /subjects/common");
    assert_eq!(world.refusal(REGISTER, referrer("common")), Some(Code::InvalidSchema));
    for request in ["DELETE /subjects/common?permanent=true", "PUT /mode/common"] {
        assert_eq!(
            world.refusal(request, json!({"mode": "IMPORT"})),
            Some(Code::StillReferenced)
        );
    }
    assert_eq!(world.register("common", fixed(1, "")), [1, 2]);
    assert_eq!(world.run("GET /schemas/ids/2/schema?format=resolved")[1]["size"], 1);
}

#[test]
fn a_schema_with_its_references_in_place_finds_the_registered_one() {
    let mut world = World::default();
    world.register("common", fixed(1, ""));
    world.register("s", referrer("common"));
    let resolved = world.run("GET /schemas/ids/2?format=resolved")["schema"].clone();
    assert_eq!(world.call("POST /subjects/s", json!({"schema": resolved}))["id"], 2);
}

#[test]
fn an_import_overwrites_nothing_and_its_lenient_schemas_stay_usable() {
    let mut world = World::default();
    let old = json!({"schema": r#"{"type":"record","name":"R","fields":[{"name":"a","type":"int","default":null}]}"#});
    let placed = |body, id: i32, version: i32| with(with(body, "id", id.into()), "version", version.into());
    world.call("PUT /mode", json!({"mode": "IMPORT"}));
    assert_eq!(world.register("s", placed(old.clone(), 50, 3)), [50, 3]);
    assert_eq!(world.register("s", placed(fixed(1, ""), 7, 1)), [7, 1]);
    for body in [fixed(2, ""), placed(fixed(2, ""), 50, 4), placed(fixed(2, ""), 51, 3)] {
        assert_eq!(world.refusal(REGISTER, body), Some(Code::NotPermitted));
    }
    world.call("PUT /mode", json!({"mode": "READWRITE"}));
    assert_eq!(world.register("s", old.clone()), [50, 3]);
    assert_eq!(
        world.refusal("POST /subjects/t/versions", old),
        Some(Code::InvalidSchema)
    );
    assert_eq!(world.register("t", fixed(2, "")), [51, 1]);
}

#[test]
fn a_subjects_mode_wins_unless_the_global_one_overrides_it() {
    let mut world = World::default();
    world.call("PUT /mode/s", json!({"mode": "READWRITE"}));
    for (global, expected) in [("READONLY", None), ("READONLY_OVERRIDE", Some(Code::NotPermitted))] {
        world.call("PUT /mode", json!({"mode": global}));
        assert_eq!(world.refusal(REGISTER, fixed(1, "")), expected);
        assert_eq!(world.refusal("PUT /config/t", json!({})), Some(Code::NotPermitted));
    }
}

#[test]
fn metadata_and_rules_are_inherited_and_merged_with_the_config() {
    let mut world = World::default();
    let properties = |properties: Value| json!({"properties": properties});
    world.call(
        "PUT /config",
        json!({"defaultMetadata": properties(json!({"major": "1", "owner": "a"}))}),
    );
    world.call(
        "PUT /config/s",
        json!({"overrideMetadata": properties(json!({"owner": "b"}))}),
    );
    world.call("PUT /config/s", json!({"compatibilityGroup": "major"}));
    assert_eq!(world.register("s", fixed(1, "")), [1, 1]);
    assert_eq!(world.register("s", fixed(1, "")), [1, 1]);
    assert_eq!(
        world.register("s", json!({"ruleSet": {"domainRules": [{"name": "r"}]}})),
        [2, 2]
    );
    assert_eq!(world.refusal(REGISTER, fixed(2, "")), Some(Code::Incompatible));
    assert_eq!(
        world.register("s", with(fixed(2, ""), "metadata", properties(json!({"major": "2"})))),
        [3, 3]
    );
    let found = world.call("POST /subjects/s", fixed(2, ""));
    assert_eq!(found["metadata"], properties(json!({"major": "2", "owner": "b"})));
    assert_eq!(found["ruleSet"]["domainRules"][0]["name"], "r");
    assert_eq!(world.run("GET /subjects/s/metadata?key=major&value=1")["version"], 2);
}

#[test]
fn a_schema_with_the_hash_of_another_gets_its_own_id_and_guid() {
    let mut world = World::default();
    let responses = [("victim", json!({"ab": "c"})), ("attacker", json!({"a": "bc"}))].map(|(subject, properties)| {
        let body = with(fixed(1, ""), "metadata", json!({"properties": properties}));
        world.call(&format!("POST /subjects/{subject}/versions"), body)
    });
    let mut copy = World::default();
    copy.call("PUT /mode", json!({"mode": "IMPORT"}));
    for response in responses.into_iter().rev() {
        assert_eq!(
            copy.call(
                &format!("POST /subjects/s{}/versions", response["id"]),
                response.clone()
            ),
            response
        );
        for path in [
            format!("ids/{}", response["id"]),
            format!("guids/{}", response["guid"].as_str().unwrap()),
        ] {
            assert_eq!(
                world.run(&format!("GET /schemas/{path}"))["metadata"],
                response["metadata"]
            );
        }
    }
}

#[test]
fn a_new_version_does_not_parse_all_earlier_ones() {
    let mut world = World::default();
    let large = |number: i32| json!({"schemaType": "JSON", "schema": format!(r#"{{"title":"{number}{}"}}"#, " ".repeat(1_000_000))});
    for number in 1..=45 {
        let key = json!({"keytype": "SCHEMA", "subject": "s", "version": number});
        apply(
            &mut world.state,
            &(
                key.to_string().into(),
                Some(with(large(number), "id", number.into()).to_string().into()),
            ),
        );
    }
    assert_eq!(
        [46, 1].map(|number| world.register("s", large(number))),
        [[46, 46], [1, 1]]
    );
}

#[test]
fn missing_features_are_named() {
    for (request, body, word) in [
        ("POST /subjects/:.other:s/versions", fixed(1, ""), "Contexts"),
        ("GET /contexts/.other/subjects", json!({}), "Contexts"),
        ("GET /schemas/ids/1?subject=:.other:", json!({}), "Contexts"),
        ("GET /schemas?ruleType=CEL", json!({}), "ruleType"),
        ("DELETE /mode?recursive=true", json!({}), "recursive"),
        ("GET /exporters", json!({}), "Exporters"),
        ("PUT /config", json!({"validateFields": true}), "validateFields"),
    ] {
        let error = World::default().decide(request, &body).err().unwrap();
        assert!(error.status() == 422 && error.message.contains(word), "{error:?}");
    }
}

#[test]
fn a_schema_that_means_something_else_does_not_get_a_known_id() {
    let mut world = World::default();
    world.register("common", fixed(1, ""));
    world.register("s", referrer("common"));
    let redefined = with(
        referrer("common"),
        "schema",
        r#"["null",{"type":"fixed","name":"F","size":2}]"#.into(),
    );
    assert!(
        world
            .decide(REGISTER, &redefined)
            .err()
            .unwrap()
            .message
            .contains("Can't redefine: F")
    );

    let protobuf = |text: &str| json!({"schemaType": "PROTOBUF", "schema": text});
    world.register("own", protobuf("package google.type; message Date {}"));
    let importer = protobuf("import 'google/type/date.proto'; message M { optional google.type.Date d = 1; }");
    let references = json!([{"name": "google/type/date.proto", "subject": "own", "version": 1}]);
    assert_ne!(
        world.register("p", with(importer.clone(), "references", references)),
        world.register("p", importer)
    );
}

#[test]
fn a_schema_that_older_parsers_read_differently_is_registered_only_once() {
    let record = |name: &str, fields: Value| json!({"type": "record", "name": name, "fields": fields});
    let inner = record("n.I", json!([{"name": "x", "type": ["null", "N"]}]));
    let outer = record(
        "N",
        json!([{"name": "i", "type": inner}, {"name": "j", "type": record("n.N", json!([]))}]),
    );
    let mut world = World::default();
    assert_eq!(
        [(); 2].map(|()| world.register("s", json!({"schema": outer.to_string()}))),
        [[1, 1]; 2]
    );
}
