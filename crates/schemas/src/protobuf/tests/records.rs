use super::*;

fn decode(fields: &str, bytes: &[u8]) -> Result<String, Error> {
    with_fields(fields).decode(&[&[0], bytes].concat())
}

pub fn with_fields(fields: &str) -> Schema {
    let files = ["any", "duration", "field_mask", "struct", "timestamp", "wrappers"];
    let imports = files
        .map(|name| format!("import 'google/protobuf/{name}.proto';"))
        .concat();
    let text = format!("package google.protobuf; {imports} message M {{ {fields} }} enum E {{ Z=0; Y=1; }}");
    schema(&proto3(&text))
}

#[test]
fn a_record_becomes_canonical_json_that_can_be_encoded_again() {
    for (fields, bytes, json) in [
        ("sint64 a_b=1;", &b"\x08\x03\x10\x01"[..], r#"{"aB":"-2"}"#),
        ("bool a=1; optional bool b=2;", b"\x08\0\x10\0", r#"{"b":false}"#),
        (
            "string a=1; bytes b=2;",
            b"\x12\x01a\x0a\x01\n",
            r#"{"a":"\n","b":"YQ=="}"#,
        ),
        ("repeated E a=1;", b"\x0a\x02\0\x07\x08\x01", r#"{"a":["Z",7,"Y"]}"#),
        (
            "repeated float a=1;",
            b"\x0d\0\0\xc0\x3f\x0d\0\0\xc0\x7f",
            r#"{"a":[1.5,"NaN"]}"#,
        ),
        ("oneof o { E a=1; E b=2; }", b"\x10\x01\x08\0", r#"{"a":"Z"}"#),
        (
            "map<int32, M> a=1;",
            b"\x0a\x02\x08\x05\x0a\0",
            r#"{"a":{"0":{},"5":{}}}"#,
        ),
        ("M a=1; E b=2;", b"\x0a\x02\x10\x01\x0a\0", r#"{"a":{"b":"Y"}}"#),
        ("Timestamp a=1;", b"\x0a\x02\x08\x01", r#"{"a":"1970-01-01T00:00:01Z"}"#),
        ("Duration a=1;", b"\x0a\x02\x10\x01", r#"{"a":"0.000000001s"}"#),
        ("Int32Value a=1;", b"\x0a\0", r#"{"a":0}"#),
        ("FieldMask a=1;", b"\x0a\x05\x0a\x03a_b", r#"{"a":"aB"}"#),
        (
            "Struct a=1;",
            b"\x0a\x09\x0a\x07\x0a\x01k\x12\x02\x08\0",
            r#"{"a":{"k":null}}"#,
        ),
        (
            "Any a=1;",
            b"\x0a\x06\x0a\x01x\x12\x01a",
            r#"{"a":{"@type":"x","value":"YQ=="}}"#,
        ),
        (
            "Any a=1;",
            b"\x0a\x18\x0a\x12/google.protobuf.M\x12\x02\x0a\0",
            r#"{"a":{"@type":"/google.protobuf.M","a":{}}}"#,
        ),
    ] {
        assert_eq!(decode(fields, bytes).as_deref(), Ok(json), "{fields}");
        let encoded = with_fields(fields).encode(json, None, &Budget::default()).unwrap();
        assert_eq!(decode(fields, &encoded[1..]).as_deref(), Ok(json), "{fields}");
    }
    let group_and_extension = schema(PROTO2.0).decode(b"\0\x1b\x1c\xa0\x06\x01").unwrap();
    assert_eq!(group_and_extension, r#"{"g":[{}],"[p.M.more]":[1]}"#);
}

#[test]
fn map_entries_count_in_the_indexes_only_if_the_stored_text_has_them() {
    let stored = proto3(
        "message M { repeated MEntry m = 1; \
         message MEntry { option map_entry = true; bool key = 1; bool value = 2; } message N { int32 count = 1; } }",
    );
    for (text, indexes) in [
        (PROTO3.0, [4, 0, 0]),
        (PROTO3.1, [4, 0, 0]),
        (&stored, [4, 0, 2]),
        (&stored, [4, 0, 0]),
    ] {
        assert_eq!(
            schema(text).decode(&[&indexes[..], &[8, 1]].concat()).unwrap(),
            r#"{"count":1}"#
        );
    }
}

#[test]
fn a_malformed_record_is_refused() {
    let schema = schema("message M {}");
    for bytes in [
        &b""[..],
        b"\x01",
        b"\x02\x02",
        b"\xfe\xff\xff\x7f\0",
        b"\0\x0a\xff\xff\x7f",
        b"\0\x0b",
        b"\0\x0c",
    ] {
        assert!(matches!(schema.decode(bytes), Err(Error::Invalid(_))), "{bytes:?}");
    }
}

#[test]
fn depth_and_size_are_limited() {
    let nested = |depth| (0..depth).fold(Vec::new(), |inner, _| delimited(1, &inner));
    let any = (0..500).fold(Vec::new(), |inner, _| {
        [delimited(1, b"/google.protobuf.Any"), delimited(2, &inner)].concat()
    });
    let long_name = format!("enum L {{ {}=0; }} repeated L a=1;", "A".repeat(1000));
    assert!(decode("M a=1;", &nested(99)).is_ok());
    for (fields, bytes) in [
        ("M a=1;", nested(500)),
        ("Any a=1;", delimited(1, &any)),
        (&long_name, delimited(1, &[0; 20_000])),
    ] {
        assert!(matches!(decode(fields, &bytes), Err(Error::TooComplex(_))), "{fields}");
    }
}
