use super::{holder, reasons, record, schema};
use crate::{Budget, Direction};

#[test]
fn the_rules_of_schema_resolution_decide() {
    let fixed = |name, rest| format!("{{'type':'fixed','name':'{name}','size':{rest}}}");
    let symbols = |rest| format!("{{'type':'enum','name':'E','symbols':{rest}}}");
    let two_fields = record("R", "{'name':'a','type':'int'},{'name':'b','type':'int'}");
    for (reader, writer, expected) in [
        ("'double'", "['int','long','float']", ""),
        ("'bytes'", "{'type':'string','logicalType':'uuid'}", ""),
        (
            "{'type':'map','values':'int'}",
            "{'type':'map','values':'long'}",
            "TYPE_MISMATCH",
        ),
        ("['null','long']", "['int','string']", "MISSING_UNION_BRANCH"),
        (&fixed("a.F", "1"), &fixed("b.F", "2"), "FIXED_SIZE_MISMATCH"),
        (&fixed("a.G", "1,'aliases':['F']"), &fixed("b.F", "1"), "NAME_MISMATCH"),
        (
            &format!("[{},{}]", fixed("F", "2"), fixed("G", "1,'aliases':['b.F']")),
            &fixed("b.F", "1"),
            "",
        ),
        (&symbols("['A']"), &symbols("['A','B']"), "MISSING_ENUM_SYMBOLS"),
        (&symbols("['A'],'default':'A'"), &symbols("['A','B']"), ""),
        (&holder("R", "'int','default':0"), &record("R", ""), ""),
        (&two_fields, &holder("R", "'int'"), "READER_FIELD_MISSING_DEFAULT_VALUE"),
        (
            &record("R", "{'name':'c','type':'int','aliases':['b']}"),
            &two_fields,
            "",
        ),
        (&holder("R", "'int','aliases':['b']"), &two_fields, "NAME_MISMATCH"),
        (&holder("R", "['long','R']"), &holder("R", "['R','int']"), ""),
    ] {
        let kinds: Vec<_> = reasons(reader, writer)
            .unwrap()
            .iter()
            .map(|reason| reason.kind)
            .collect();
        assert_eq!(kinds.join(" "), expected, "{reader} reads {writer}");
    }
}

#[test]
fn reasons_name_the_field_even_inside_a_union() {
    let [old, new] = ["{'name':'b','type':'int'}", ""]
        .map(|fields| schema(&holder("R", &format!("['null',{}]", record("S", fields)))));
    let reasons = new.compare(&old, Direction::Forward, &Budget::default()).unwrap();
    let descriptions: Vec<_> = reasons.iter().map(|reason| &reason.description).collect();
    assert_eq!(
        descriptions,
        [
            "The field 'a' at path '/fields/0' in the old schema has no union branch that can read record 'S' \
             in the new schema",
            "The field 'b' at path '/fields/0/type/1/fields/0' in the old schema has no default value and is missing \
             in the new schema",
        ]
    );
}
