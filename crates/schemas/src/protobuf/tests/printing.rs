use super::*;

#[test]
fn the_forms_are_those_of_confluents_registry() {
    let small = schema(&proto3("package p; // note\nmessage M { N n = 1; } message N {}"));
    let text = "syntax = \"proto3\";\npackage p;\n\nmessage M {\n  N n = 1;\n}\nmessage N {}\n";
    assert_eq!(small.text(), text);
    assert_eq!(small.normalized(), text.replace("N n", ".p.N n"));
    assert_eq!(
        serialized(&small),
        "CgdkZWZhdWx0EgFwIg8KAU0SCgoBbhgBKAsyAU4iAwoBTmIGcHJvdG8z"
    );
    let descriptor = schema("CgdtLnByb3RvEgFwIhQKAU0SDwoBbhgBIAEoCzIELnAuTiIDCgFOYgZwcm90bzM=");
    assert_eq!(descriptor.text(), small.normalized());

    let mixed = proto3(
        "package p; option java_package=\"x\"; enum E { Z=0; } message M { message I { int32 i=1; }
         oneof o { string s=3; I i=4; } reserved 7 to 9; map<string,int32> m=2 [deprecated=true]; optional E e=1; }
         service S { rpc F(M) returns (M); }",
    );
    assert_eq!(
        schema(&mixed).text(),
        "syntax = \"proto3\";\npackage p;\n\noption java_package = \"x\";\n\nmessage M {\n  reserved 7 to 9;\n\n  \
         map<string, int32> m = 2 [deprecated = true];\n  optional E e = 1;\n\n  oneof o {\n    string s = 3;\n    \
         I i = 4;\n  }\n\n  message I {\n    int32 i = 1;\n  }\n}\nenum E {\n  Z = 0;\n}\n\n\
         service S {\n  rpc F (M) returns (M);\n}\n"
    );
}

#[test]
fn all_constructs_keep_their_spelling() {
    for (text, _) in [PROTO2, PROTO3] {
        assert_eq!(schema(&text.replace('\n', " /* /* */ ")).text(), text);
    }
}

#[test]
fn all_forms_of_a_file_normalize_alike() {
    for (text, descriptor) in [PROTO2, PROTO3] {
        let normalized = schema(text).normalized();
        for form in [text, descriptor, &normalized].map(schema) {
            assert_eq!(form.normalized(), normalized);
            assert_eq!(schema(&form.text()).text(), form.text());
            assert_eq!(schema(&serialized(&form)).normalized(), normalized);
        }
    }
}

#[test]
fn normalizing_sorts_only_where_the_order_means_nothing() {
    for (one, other, alike) in [
        (
            "message M { bool a=1; bool b=2; }",
            "message M { bool b=2; bool a=1; }",
            true,
        ),
        ("enum E { A=0; B=1; C=2; }", "enum E { A=0; C=2; B=1; }", true),
        ("option (a)=1; option (b)=2;", "option (b)=2; option (a)=1;", true),
        (
            "message M { reserved 2, 1; }",
            "message M { reserved 1; reserved 2; }",
            true,
        ),
        ("message A {} message B {}", "message B {} message A {}", false),
    ] {
        let normalized = |text| schema(&proto3(text)).normalized();
        assert_eq!(normalized(one) == normalized(other), alike, "{one}");
    }
}

#[test]
fn a_descriptor_has_the_full_name_of_an_imported_type() {
    let references = [("n.proto", "package p; message N {}")];
    let parse = |text: &str| parse(text, &references, Origin::New).unwrap();
    let original = parse(&proto3("package p; import 'n.proto'; message M { N n = 1; }"));
    assert!(parse(&serialized(&original)).text().contains(" .p.N n = 1;"));
}

#[test]
fn a_map_in_a_descriptor_is_stored_as_a_map() {
    let written = schema(&proto3("message M { map<string, int32> m = 1; }"));
    assert_eq!(schema(&written.in_other_form().unwrap()).text(), written.text());
}
