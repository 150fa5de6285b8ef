//! Tests run on threads with a stack of 2 MiB.

use super::{holder, parse, reasons, record, schema};
use crate::limits::MAX_INCOMPATIBILITIES;
use crate::{Error, MAX_DEPTH, Origin};

fn list(count: usize, item: impl Fn(usize) -> String) -> String {
    (0..count).map(item).collect::<Vec<_>>().join(",")
}

/// A union of `T0` to `T{count}`, in which each record has two fields of the one before.
fn doubling(count: usize, attributes: &str) -> String {
    let fields = |i| list(2, |field| format!("{{'name':'f{field}','type':'T{i}'{attributes}}}"));
    format!(
        "[{},{}]",
        record("T0", ""),
        list(count, |i| record(&format!("T{}", i + 1), &fields(i)))
    )
}

#[track_caller]
fn assert_too_complex<T>(result: Result<T, Error>) {
    let error = result.err();
    assert!(
        matches!(&error, Some(Error::TooComplex(text)) if text.len() < 1000),
        "{error:?}"
    );
}

#[test]
fn large_schemas_work() {
    let wide = record("R", &list(5000, |i| format!("{{'name':'f{i}','type':['null','int']}}")));
    let leaf = format!(
        "{{'type':'int','x':{}{}}}",
        "[".repeat(MAX_DEPTH),
        "]".repeat(MAX_DEPTH)
    );
    let deep = (0..MAX_DEPTH).fold(leaf, |inner, i| holder(&format!("T{i}"), &inner));
    for text in [&wide, &deep, &doubling(500, "")] {
        assert_eq!(reasons(text, text), Ok(vec![]));
    }
    assert!(schema(&deep).decode(&[0]).is_ok());
    assert_eq!(reasons(&wide, &record("R", "")).unwrap().len(), MAX_INCOMPATIBILITIES);
}

#[test]
fn hostile_schemas_are_refused() {
    let namespace = "n".repeat(1000);
    let aliases = list(50_000, |i| format!("'A{i}'"));
    for text in [
        "[".repeat(100_000),
        "{'a':".repeat(100_000),
        "{'type':'map','values':".repeat(200) + "'int'" + &"}".repeat(200),
        format!(
            "[{}]",
            list(500, |i| holder(&format!("T{i}"), &format!("'T{}'", (i + 1) % 500)))
        ),
        holder("R", "'R','default':{}"),
        doubling(60, ",'default':{}"),
        record(&"R".repeat(100_000), ""),
        format!("{{'type':'fixed','size':1,'name':'{namespace}.F','aliases':[{aliases}]}}"),
    ] {
        assert_too_complex(parse(&text, &[], Origin::New));
    }
}

#[test]
fn long_chains_of_names_do_not_overflow_the_stack() {
    let chain = doubling(500, "");
    assert_too_complex(parse("'T500'", &[&chain], Origin::New).unwrap().identity());
    let fields = format!("{{'name':'unread','type':{chain},'default':{{}}}},{{'name':'a','type':'T500'}}");
    let reader = record("R", &fields);
    assert_too_complex(reasons(&reader, &reader.replace("unread", "other")));
}

#[test]
fn items_without_bytes_cannot_make_endless_output() {
    assert_too_complex(schema(&holder("R", "'R'")).decode(&[]));
    assert_too_complex(schema(&holder("R", "['R']")).decode(&[0; 1000]));
    let nulls = schema("{'type':'array','items':'null'}");
    assert_too_complex(nulls.decode(b"\xfe\xff\xff\xff\x7f"));
    assert_too_complex(nulls.decode(b"\xfe\xff\xff\x07"));
}

#[test]
fn a_record_that_ends_too_early_pays_for_what_it_has_written() {
    let nulls = schema("{'type':'array','items':'null'}");
    let budget = crate::Budget::of(1_000);
    assert!(nulls.decode_within(b"\xfe\x7f", &budget).is_err() && budget.is_used_up());
}
