use super::*;
use crate::Direction;

fn kinds(old: &Schema, new: &Schema) -> String {
    let found = new.compare(old, Direction::Backward, &Budget::default()).unwrap();
    Vec::from_iter(found.iter().map(|reason| reason.kind)).join(" ")
}

#[test]
fn changes_within_a_message() {
    let message = |body| {
        schema(&proto3(&format!(
            "message M {{ {body} }} message N {{}} enum E {{ Z=0; }}"
        )))
    };
    for (old, new, expected) in [
        ("int32 a=1;", "string b=2;", ""),
        ("int32 a=1;", "uint64 b=1;", ""),
        ("int32 a=1;", "E a=1;", ""),
        ("string a=1;", "repeated bytes a=1;", ""),
        ("int32 a=1;", "repeated int32 a=1;", ""),
        ("optional int32 a=1;", "", ""),
        ("enum F { A=0; B=1; }", "enum F { A=0; }", ""),
        ("map<bool, N> a=1;", "map<bool, N> b=1;", ""),
        ("map<bool, N> a=1;", "", ""),
        ("N a=1;", "oneof o { N a=1; N b=2; }", ""),
        ("oneof o { N a=1; }", "N a=1;", ""),
        ("oneof o { N a=1; N b=2; }", "oneof p { N a=1; N b=2; }", ""),
        ("int32 a=1;", "sint32 a=1;", "FIELD_SCALAR_KIND_CHANGED"),
        ("N a=1;", "bytes a=1;", "FIELD_KIND_CHANGED"),
        ("N a=1;", "M a=1;", "FIELD_NAMED_TYPE_CHANGED"),
        ("map<bool, N> a=1;", "map<bool, M> a=1;", "FIELD_NAMED_TYPE_CHANGED"),
        ("optional E a=1;", "repeated E a=1;", "FIELD_NUMERIC_LABEL_CHANGED"),
        ("repeated int32 a=1;", "int32 a=1;", "FIELD_NUMERIC_LABEL_CHANGED"),
        ("message I {}", "", "MESSAGE_REMOVED"),
        ("message I { N a=1; }", "message I { E a=1; }", "FIELD_KIND_CHANGED"),
        ("oneof o { N a=1; N b=2; }", "oneof o { N a=1; }", "ONEOF_FIELD_REMOVED"),
        (
            "N a=1; N b=2;",
            "oneof o { N a=1; N b=2; }",
            "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
        ),
        (
            "oneof o { N a=1; } N b=2;",
            "oneof o { N a=1; N b=2; }",
            "FIELD_MOVED_TO_EXISTING_ONEOF",
        ),
    ] {
        assert_eq!(kinds(&message(old), &message(new)), expected, "{old} to {new}");
    }
}

#[test]
fn changes_of_a_file() {
    let required = "message M { required int32 a=1; }";
    for (old, new, expected) in [
        ("package a; message M {}", "package b; message M {}", "PACKAGE_CHANGED"),
        ("message M {}", required, "REQUIRED_FIELD_ADDED"),
        (required, "message M {}", "REQUIRED_FIELD_REMOVED"),
        ("message M {}", "message N {} message M {}", ""),
        (PROTO2.0, PROTO2.1, ""),
        (PROTO3.1, PROTO3.0, ""),
    ] {
        assert_eq!(kinds(&schema(old), &schema(new)), expected, "{old} to {new}");
    }
}

#[test]
fn a_change_in_a_reference_is_described() {
    let text = proto3("import 'n'; message M { N n=1; }");
    let [old, new] = ["message N { int32 a=1; }", "message N { string a=1; }"]
        .map(|reference| parse(&text, &[("n", &proto3(reference))], Origin::New).unwrap());
    let found = new.compare(&old, Direction::Forward, &Budget::default()).unwrap();
    assert_eq!(
        found[0].description,
        "The field 'a' at path '#/N/1' is int32 in the old schema, but string in the new schema"
    );
}
