use super::{holder, json, schema};
use crate::Error;

#[test]
fn records_are_printed_in_the_json_encoding() {
    for (text, payload, expected) in [
        ("'bytes'", &b"\x00\xff"[..], r"'\u0000ÿ'"),
        ("['bytes']", b"\x00\x02a", "{'bytes':'a'}"),
        (
            "'long'",
            b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
            "-9223372036854775808",
        ),
        ("'float'", &0.1f32.to_le_bytes(), "0.1"),
        ("'double'", &f64::NEG_INFINITY.to_le_bytes(), "'-Infinity'"),
        ("{'type':'array','items':'int'}", &[3, 4, 2, 4, 2, 1, 0], "[1,2,-1]"),
        ("{'type':'map','values':'boolean'}", b"\x02\x02k\x01\x00", "{'k':true}"),
        ("{'type':'enum','name':'E','symbols':['A','B']}", &[2], "'B'"),
        (&holder("n.R", "['null','R']"), &[2, 0], "{'a':{'n.R':{'a':null}}}"),
    ] {
        assert_eq!(schema(text).decode(payload), Ok(json(expected)));
    }
}

#[test]
fn damaged_records_are_refused() {
    for (text, payload) in [
        ("'string'", &b"\xfe\xff\xff\xff\x7f"[..]),
        ("'string'", &[1]),
        ("'int'", b"\xfe\xff\xff\xff\x7f"),
        ("'long'", &[0xff; 11]),
        ("['null']", &[2]),
        ("{'type':'fixed','name':'F','size':2000000000}", &[0]),
    ] {
        assert!(matches!(schema(text).decode(payload), Err(Error::Invalid(_))), "{text}");
    }
}
