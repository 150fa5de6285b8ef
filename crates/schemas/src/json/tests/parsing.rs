use super::{compare, expand, parse, parse_with};
use crate::{Budget, Dependency, Direction, Error, Origin};

#[test]
fn values_are_printed_as_jackson_does() {
    for (value, expected) in [
        ("{ 'b': 1, 'a': [ true , null ], 'b': 2 }", "{'b':2,'a':[true,null]}"),
        (r"'\u00e9\/\u001f\n\\'", r"'é/\u001F\n\\'"),
        (
            "[1.0, 1.50, 100, -0, 0.00, -0.000001]",
            "[1.0,1.50,100,0,0.00,-0.000001]",
        ),
        ("[1e3, 12.5e-1, 0.0000001, 10e400]", "[1E+3,1.25,1E-7,1.0E+401]"),
        ("123456789012345678901234567890.1", "123456789012345678901234567890.1"),
    ] {
        let text = parse(&format!(" {{'default': {value}}} ")).unwrap().text();
        assert_eq!(text, expand(&format!("{{'default':{expected}}}")));
        assert_eq!(parse(&text).unwrap().text(), text);
    }
}

#[test]
fn normalizing_sorts_keys_but_not_lists() {
    let schema = parse("{'z':[2,{'b':1,'a':1}],'a':0}").unwrap();
    assert_eq!(schema.normalized(), expand("{'a':0,'z':[2,{'a':1,'b':1}]}"));
}

#[test]
fn malformed_keywords_are_only_refused_in_new_schemas() {
    for text in [
        "[]",
        "{'type':'text'}",
        "{'required':true}",
        "{'required':[1]}",
        "{'properties':{'a':1}}",
        "{'oneOf':{}}",
        "{'minLength':-1}",
        "{'maximum':'1'}",
        "{'multipleOf':0}",
        "{'$defs':{'a':{'enum':1}}}",
        "{'$ref':'#/none'}",
        "{'$ref':'file:///etc/passwd'}",
        "{'$ref':'http://example.com/a'}",
        "{'$ref':'a','default':{'$id':'a'}}",
    ] {
        assert!(matches!(parse(text), Err(Error::Invalid(_))), "{text}");
        assert!(parse_with(text, &[], Origin::Stored).is_ok(), "{text}");
    }
}

#[test]
fn references_resolve_inside_the_document() {
    for text in [
        "{'$ref':'#/$defs/a~1b%20c','$defs':{'a/b c':STR}}",
        "{'$ref':'#/x/1','x':[INT,STR]}",
        "{'$ref':'#a','$defs':{'default':{'$anchor':'a','type':'string'}}}",
        "{'$ref':'#a','definitions':{'x':{'id':'#a','type':'string'}}}",
        "{'$id':'http://h/a/b','$ref':'../c','x':INT,'$defs':{'c':{'$id':'/c','$ref':'#/x','x':STR}}}",
    ] {
        assert_eq!(compare(text, "STR"), Ok(vec![]), "{text}");
    }
    assert!(parse("{'$ref':'http://json-schema.org/draft-07/schema#'}").is_ok());
}

#[test]
fn a_change_in_a_dependency_is_noticed() {
    for (name, text) in [
        ("a.json", "{'$ref':'a.json'}"),
        ("a.json", "{'$ref':'./a.json#/x'}"),
        ("a.json", "{'$id':'http://h/p/b.json','$ref':'a.json'}"),
        ("http://h/p/a.json", "{'$id':'http://h/p/b.json','$ref':'a.json#/x'}"),
    ] {
        let [narrow, wide] = ["INT", "NUM"].map(|inner| {
            let dependency = expand(&format!("{{'allOf':[{{'$ref':'#/x'}}],'x':{inner},'required':true}}"));
            parse_with(
                text,
                &[Dependency {
                    name,
                    text: &dependency,
                }],
                Origin::New,
            )
            .unwrap()
        });
        let count = |direction| wide.compare(&narrow, direction, &Budget::default()).unwrap().len();
        assert_eq!(
            (count(Direction::Backward), count(Direction::Forward)),
            (0, 1),
            "{text}"
        );
    }
}

#[test]
fn a_record_must_be_json_and_loses_only_its_spaces() {
    let schema = parse("{}").unwrap();
    assert_eq!(
        schema.decode(b" {\"a \\\" b\":\r\n [1e3 , 2]}\n").unwrap(),
        r#"{"a \" b":[1e3,2]}"#
    );
    for payload in [&b""[..], b"{", b"1 2", b"\"\xff\"", b"\"\n\"", &[b'['; 100_000]] {
        assert!(matches!(schema.decode(payload), Err(Error::Invalid(_))));
    }
}
