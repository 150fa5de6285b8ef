use super::{compare, parse};
use crate::{Budget, Direction};

/// In each case, the second schema reads the first, and the opposite fails with the given kind.
fn assert_widens(cases: &[(&str, &str, &str)]) {
    for (narrow, wide, kind) in cases {
        assert_eq!(compare(narrow, wide), Ok(vec![]), "{narrow} to {wide}");
        let found = compare(wide, narrow).unwrap();
        assert!(
            found.iter().any(|one| one.kind == *kind),
            "{wide} to {narrow}: {found:?}"
        );
    }
}

#[test]
fn types_values_and_bounds_may_only_widen() {
    assert_widens(&[
        ("INT", "NUM", "TYPE_NARROWED"),
        ("false", "STR", "TYPE_CHANGED"),
        ("STR", "true", "TYPE_NARROWED"),
        ("STR", "{'type':['string','null']}", "TYPE_NARROWED"),
        ("{'const':'a'}", "{'enum':['a','b']}", "ENUM_ARRAY_NARROWED"),
        ("{'enum':['a']}", "STR", "TYPE_NARROWED"),
        ("{'maxLength':3}", "{}", "MAX_LENGTH_ADDED"),
        ("{'minItems':10}", "{'minItems':9}", "MIN_ITEMS_INCREASED"),
        ("{'minimum':-1.5}", "{'minimum':-10}", "MINIMUM_INCREASED"),
        (
            "{'maximum':9223372036854775806}",
            "{'maximum':9223372036854775807}",
            "MAXIMUM_DECREASED",
        ),
        ("{'exclusiveMinimum':0}", "{'minimum':0}", "EXCLUSIVE_MINIMUM_ADDED"),
        ("{'multipleOf':0.3}", "{'multipleOf':0.1}", "MULTIPLE_OF_EXPANDED"),
        ("{'multipleOf':1e9999}", "{'multipleOf':0.25}", "MULTIPLE_OF_EXPANDED"),
        ("{'pattern':'a'}", "{}", "PATTERN_ADDED"),
    ]);
}

#[test]
fn the_content_model_decides_which_properties_may_come_and_go() {
    assert_widens(&[
        ("{'properties':{'a':STR}}", "{}", "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL"),
        (
            "{CLOSED}",
            "{'properties':{'a':STR},CLOSED}",
            "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
        ),
        ("{CLOSED}", "{}", "ADDITIONAL_PROPERTIES_REMOVED"),
        ("{'additionalProperties':STR}", "{}", "ADDITIONAL_PROPERTIES_NARROWED"),
        (
            "{'additionalProperties':INT}",
            "{'properties':{'a':NUM},'additionalProperties':INT}",
            "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
        ),
        (
            "{'properties':{'n_a':INT},CLOSED}",
            "{'patternProperties':{'^n_':NUM},CLOSED}",
            "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
        ),
        (
            "{'patternProperties':{'^s':STR},CLOSED}",
            "{'patternProperties':{'^s':STR,'^i':INT},CLOSED}",
            "ADDITIONAL_PROPERTIES_REMOVED",
        ),
        (
            "{'allOf':[{'properties':{'a':STR}}],'unevaluatedProperties':false}",
            "{'allOf':[{'properties':{'a':STR,'b':STR}}],'unevaluatedProperties':false}",
            "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
        ),
        ("{'required':['a']}", "{}", "REQUIRED_ATTRIBUTE_ADDED"),
        (
            "{'dependencies':{'a':['b','c']}}",
            "{'dependentRequired':{'a':['b']}}",
            "DEPENDENCY_ARRAY_EXTENDED",
        ),
        (
            "{'dependencies':{'a':{'required':['b']}}}",
            "{}",
            "DEPENDENCY_SCHEMA_ADDED",
        ),
        ("{'propertyNames':{'maxLength':1}}", "{}", "MAX_LENGTH_ADDED"),
    ]);
}

#[test]
fn arrays_are_compared_by_position() {
    assert_widens(&[
        ("{'items':INT}", "{'items':NUM}", "TYPE_NARROWED"),
        (
            "{'items':[INT,STR]}",
            "{'items':[INT]}",
            "ITEM_ADDED_TO_OPEN_CONTENT_MODEL",
        ),
        (
            "{'items':[INT],'additionalItems':false}",
            "{'prefixItems':[INT,STR],'items':false}",
            "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL",
        ),
        (
            "{'prefixItems':[INT],'unevaluatedItems':false}",
            "{'items':INT}",
            "ADDITIONAL_ITEMS_REMOVED",
        ),
        ("{'prefixItems':[INT],'maxItems':1}", "{'items':INT}", "MAX_ITEMS_ADDED"),
        ("{'uniqueItems':true}", "{}", "UNIQUE_ITEMS_ADDED"),
        (
            "{'contains':INT,'minContains':2}",
            "{'contains':NUM}",
            "CONTAINS_NARROWED",
        ),
    ]);
}

#[test]
fn combinations_may_only_widen() {
    assert_widens(&[
        ("STR", "{'oneOf':[STR,INT]}", "TYPE_CHANGED"),
        ("{'oneOf':[STR,INT]}", "{'oneOf':[NULL,INT,STR]}", "SUM_TYPE_NARROWED"),
        ("{'oneOf':[NUM,INT]}", "{'anyOf':[NUM,INT]}", "COMBINED_TYPE_CHANGED"),
        ("{'allOf':[STR,{'maxLength':1}]}", "{'allOf':[STR]}", "MAX_LENGTH_ADDED"),
        ("{'not':NUM}", "{'not':INT}", "NOT_TYPE_EXTENDED"),
        (
            "{'if':NUM,'then':{'minimum':2}}",
            "{'if':NUM,'then':{'minimum':1}}",
            "CONDITION_NARROWED",
        ),
        (
            "{'properties':{'next':{'anyOf':[{'$ref':'#'},NULL]},'a':INT}}",
            "{'properties':{'next':{'anyOf':[{'$ref':'#'},NULL]},'a':NUM}}",
            "TYPE_NARROWED",
        ),
        (
            "{'$schema':'https://json-schema.org/draft/2020-12/schema','$ref':'#/a','a':STR,'maxLength':1}",
            "{'$ref':'#/a','a':STR,'maxLength':1}",
            "MAX_LENGTH_ADDED",
        ),
    ]);
}

#[test]
fn harmless_changes_are_fully_compatible() {
    for (a, b) in [
        ("STR", "{'type':'string','title':'t','format':'date','default':'x'}"),
        ("{}", "{'properties':{'a':{'description':'d'}}}"),
        (
            "{'properties':{'a':STR}}",
            "{'properties':{'a':{'type':'string','default':''}},'required':['a']}",
        ),
        ("{'type':['null','number']}", "{'oneOf':[NUM,NULL]}"),
        ("{'anyOf':[{'not':{}},STR]}", "STR"),
        ("{'enum':[10,{'a':1,'b':2}]}", "{'enum':[{'b':2,'a':1},10.0]}"),
        ("{'minimum':1,'exclusiveMinimum':true}", "{'exclusiveMinimum':1}"),
        ("{'items':{'$ref':'#'}}", "{'items':{'items':{'$ref':'#'}}}"),
        (
            "{'anyOf':[{'title':'a','const':1},{'enum':[2]}]}",
            "{'anyOf':[{'enum':[1]},{'enum':[2,2]}]}",
        ),
    ] {
        assert_eq!((compare(a, b), compare(b, a)), (Ok(vec![]), Ok(vec![])), "{a} and {b}");
    }
}

#[test]
fn a_description_has_the_path_through_unions_and_references() {
    let schema = |inner| {
        parse(
            &"{'properties':{'a':{'oneOf':[NULL,{'$ref':'#/d'}]}},'d':{'type':'array','items':X}}".replace('X', inner),
        )
        .unwrap()
    };
    let found = schema("STR")
        .compare(&schema("INT"), Direction::Forward, &Budget::default())
        .unwrap();
    let expected =
        "At path '#/properties/a/items', the new schema allows the type 'string', but the old schema does not";
    assert_eq!((found.len(), found[0].description.as_str()), (1, expected));
}
