//! JSON is written with `'` in place of `"`.

use super::records::with_fields;
use super::*;

fn encode(schema: &Schema, json: &str) -> Result<Vec<u8>, Error> {
    schema.encode(&json.replace('\'', "\""), None, &Budget::default())
}

#[test]
fn a_record_has_the_bytes_that_protoc_would_write() {
    for (fields, json, bytes) in [
        ("sint64 a_b=1; E c=2;", "{'c':1,'a_b':-2}", &b"\x08\x03\x10\x01"[..]),
        (
            "int32 a=1; M b=2; Value c=3;",
            "{'a':0,'b':null,'c':null}",
            b"\x1a\x02\x08\0",
        ),
        ("int32 a=1; int32 b=2;", "{'a':'010','b':1e1}", b"\x08\x0a\x10\x0a"),
        (
            "fixed64 a=1;",
            "{'a':18446744073709551614}",
            b"\x09\xfe\xff\xff\xff\xff\xff\xff\xff",
        ),
        ("repeated E a=1;", "{'a':['Z','Y']}", b"\x0a\x02\0\x01"),
        ("repeated E a=1 [packed=false];", "{'a':[0,1]}", b"\x08\0\x08\x01"),
        ("map<bool,E> a=1;", "{'a':{'true':0}}", b"\x0a\x04\x08\x01\x10\0"),
        (
            "repeated Value a=1; repeated NullValue b=2;",
            "{'a':null,'b':null}",
            b"",
        ),
        ("float a=1;", "{'a':3.4028235e38}", b"\x0d\xff\xff\x7f\x7f"),
        ("enum F { Z=0; N=-1; } F a=1;", "{'a':'Z'}", b""),
        ("bytes a=1;", "{'a':'_w'}", b"\x0a\x01\xff"),
        (
            "Timestamp a=1;",
            "{'a':'1970-01-01T01:00:01+01:00'}",
            b"\x0a\x02\x08\x01",
        ),
    ] {
        assert_eq!(
            encode(&with_fields(fields), json),
            Ok([&[0], bytes].concat()),
            "{fields}"
        );
    }
    let proto2 = encode(&schema(PROTO2.0), "{'d':0,'g':[{}],'[p.M.more]':[1]}");
    assert_eq!(proto2.unwrap(), b"\0\x11\0\0\0\0\0\0\0\0\x1b\x1c\xa2\x06\x01\x01");
}

#[test]
fn the_name_of_a_message_becomes_its_indexes() {
    let text = proto3("package p; import 'o'; message A { O o=1; } message B { map<bool,A> m=1; message C {} }");
    let schema = parse(&text, &[("o", &proto3("message O { bool b=1; }"))], Origin::New).unwrap();
    let indexes = |name| schema.encode("{}", Some(name), &Budget::default()).ok();
    assert_eq!(indexes("p.A"), Some(vec![0]));
    assert_eq!(indexes("B"), Some(vec![2, 2]));
    assert_eq!(indexes("p.B.C"), Some(vec![4, 2, 0]));
    assert_eq!(indexes("O"), None);
    assert_eq!(encode(&schema, "{'o':{'b':true}}").unwrap(), b"\0\x0a\x02\x08\x01");
}

#[test]
fn an_error_names_its_field() {
    for (fields, json, start) in [
        (
            "repeated M a=1; uint32 b=2;",
            "{'a':[{},{'b':-1}]}",
            "a[1].b: number too small",
        ),
        ("M a=1;", "{'a':{'b':null}}", "a.b: the schema has no such field"),
        (
            "oneof o { E a=1; E b=2; }",
            "{'a':0,'b':0}",
            "multiple fields provided for oneof 'o'",
        ),
        ("float a=1;", "{'a':1e39}", "a: float value out of range"),
        ("map<string,M> a=1;", "{'a':{'k':{'a':1}}}", "a.k.a: invalid type"),
        (
            "Any a=1; bool b=2;",
            "{'a':{'b':1,'@type':'/google.protobuf.M'}}",
            "a.b: invalid type",
        ),
        ("E a=1;", "{'a':'X'}", "a: unrecognized enum value 'X'"),
        ("int64 a=1;", "{'a':9007199254740993.0}", "a: expected an exact"),
        ("map<int32,E> a=1;", "{'a':{'k':0}}", "a: invalid digit"),
        ("Timestamp a=1;", "{'a':'2030-02-30T00:00:00Z'}", "a: "),
        ("Duration a=1;", "{'a':'999999999999s'}", "a: duration out of range"),
        ("Any a=1;", "{'a':{'@type':'x','b':1}}", "a.@type: "),
    ] {
        let error = encode(&with_fields(fields), json).unwrap_err().to_string();
        assert!(error.starts_with(start), "{error}");
    }
    assert_eq!(
        encode(&schema(PROTO2.0), "{}"),
        Err(Error::Invalid("d: this field is required".into()))
    );
}

#[test]
fn depth_is_limited() {
    let nested = |depth| format!("{}{{}}{}", "{'a':".repeat(depth), "}".repeat(depth));
    assert!(encode(&with_fields("M a=1;"), &nested(50)).is_ok());
    for fields in ["M a=1;", "Struct a=1;"] {
        assert!(matches!(
            encode(&with_fields(fields), &nested(51)),
            Err(Error::TooComplex(_))
        ));
    }
}

#[test]
fn deep_values_do_not_overflow_the_stack() {
    let nested = |open: &str, close: &str| format!("{{'a':{}{{}}{}}}", open.repeat(49), close.repeat(49));
    let any = nested("{'a':", ",'@type':'/google.protobuf.M'}");
    assert!(encode(&with_fields("Any a=1;"), &any).is_ok());
    assert!(encode(&with_fields("map<string,M> a=1;"), &nested("{'a':", "}")).is_ok());
    assert!(encode(&with_fields("Value a=1;"), &nested("{'a':", "}")).is_ok());
    assert!(encode(&with_fields("Value a=1;"), &nested("[", "]")).is_ok());
    assert!(encode(&with_fields("M a=1;"), "{'$serde_json::private::RawValue':'{}'}").is_err());
}

#[test]
fn the_work_of_the_library_is_paid_in_advance() {
    let choices: String = (2..1000).map(|number| format!("bool f{number}={number};")).collect();
    let schema = with_fields(&format!(
        "repeated M a=1; FieldMask m=1000; Value v=1001; oneof o {{ {choices} }}"
    ));
    for json in [
        format!("{{'a':[{}]}}", ["{'f2':true}"; 500].join(",")),
        format!("{{'v':{}{}0{}}}", "[".repeat(40), "0,".repeat(2000), "]".repeat(40)),
        format!("{{'m':'{}'}}", "a,".repeat(20_000)),
    ] {
        let encoded = schema.encode(&json.replace('\'', "\""), None, &Budget::of(50_000));
        assert!(matches!(encoded, Err(Error::TooComplex(_))), "{json:.20}");
    }
}

#[test]
fn a_malformed_stored_schema_causes_no_panic() {
    for entry in [
        "",
        "string key=1;",
        "double key=1; bool value=2;",
        "M key=1; bool value=2;",
        "repeated string key=1; bool value=2;",
        "string key=1; Missing value=2;",
        "string key=1; bool key=2;",
        "enum E {} string key=1; E value=2;",
    ] {
        let text = format!("message M {{ repeated N a=1; }} message N {{ option map_entry=true; {entry} }}");
        let schema = parse(&proto3(&text), &[], Origin::Stored).unwrap();
        assert!(
            matches!(encode(&schema, "{'a':{'1':true}}"), Err(Error::Invalid(_))),
            "{entry}"
        );
    }
}

#[test]
fn unusual_imports_and_long_chains_of_types_can_be_used() {
    let chain: String = (0..2000)
        .map(|n| format!("message C{n} {{ C{} c=1; }}", n + 1))
        .collect();
    let cycle = proto3("import public 'cycle';");
    for rest in [
        &chain,
        "import public 'cycle';",
        "import 'confluent/meta.proto'; import 'google/protobuf/descriptor.proto';",
        "package google.protobuf; message Value { Value v=1; } enum Any { A=0; } message NullValue { Any a=1; }",
    ] {
        let text = proto3(&format!("message M {{ bool a=1; }} {rest}"));
        let schema = parse(&text, &[("cycle", &cycle)], Origin::Stored).unwrap();
        assert_eq!(encode(&schema, "{'a':true}"), Ok(vec![0, 8, 1]), "{rest:.50}");
    }
}
