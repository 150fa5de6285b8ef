use super::*;
use crate::Direction;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

fn numbered(count: usize, item: fn(usize) -> String) -> String {
    (1..=count).map(item).collect()
}

#[test]
fn hostile_schemas_are_too_complex() {
    let nested = (0..1000).fold(Vec::new(), |inner, _| delimited(3, &inner));
    let fields = numbered(5000, |n| format!("optional X f{n}={n};"));
    for text in [
        "message M {".repeat(10_000),
        format!("option a = {}", "{a".repeat(10_000)),
        format!("option {}a = 1;", "(a).".repeat(10_000)),
        format!("message {} {{}}", "M".repeat(100_000)),
        format!("extend {}a {{ {fields} }}", "a . ".repeat(10_000)),
        format!("package {}a; message M {{ {fields} }}", "a.".repeat(400)),
        format!(
            "option a = {}[{}]{};",
            "{a".repeat(30),
            "1,".repeat(20_000),
            "}".repeat(30)
        ),
        STANDARD.encode(delimited(4, &nested)),
        STANDARD.encode(delimited(4, &[]).repeat(200_000)),
    ] {
        assert!(
            matches!(parse(&text, &[], Origin::New), Err(Error::TooComplex(_))),
            "{text:.50}"
        );
    }
}

#[test]
fn large_schemas_work() {
    let deepest = format!(
        "option a = {}1{}; bool {}=1;",
        "{a:".repeat(30),
        "}".repeat(30),
        "a".repeat(1024)
    );
    for body in [
        format!("message M {{ {} }}", numbered(5000, |n| format!("M f{n}={n};"))),
        numbered(2000, |n| format!("message M{n} {{ M{} next=1; }}", n % 2000 + 1)),
        format!("{}{deepest}{}", "message M {".repeat(31), "}".repeat(31)),
        format!("// {0}\n option go_package = '{0}';", "é".repeat(50_000)),
    ] {
        let old = schema(&proto3(&body));
        let new = schema(&serialized(&old));
        assert_eq!(new.compare(&old, Direction::Backward, &Budget::default()), Ok(vec![]));
    }
}

#[test]
fn a_long_cycle_of_imports_is_read_once() {
    let files = Vec::from_iter((0..3000).map(|n| {
        (
            n.to_string(),
            format!("import public '{}'; message M{n} {{}}", (n + 1) % 3000),
        )
    }));
    let references = Vec::from_iter(files.iter().map(|(name, text)| (name.as_str(), text.as_str())));
    assert!(
        parse(
            "import '0'; message M { optional M2999 m=1; }",
            &references,
            Origin::New
        )
        .is_ok()
    );
}

#[test]
fn a_comparison_is_limited() {
    let old = schema(&numbered(99, |n| format!("message M{n} {{}}")));
    let new = schema("message N {}");
    assert_eq!(
        new.compare(&old, Direction::Backward, &Budget::default())
            .unwrap()
            .len(),
        50
    );
    assert!(old.compare(&old, Direction::Backward, &Budget::of(100)).is_err());
}
