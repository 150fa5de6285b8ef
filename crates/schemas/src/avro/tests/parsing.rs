use super::{holder, json, parse, record, schema};
use crate::{Error, Origin};

#[test]
fn the_text_is_what_java_prints() {
    for (source, expected) in [
        ("/* a */ { // b\n 'type':'string', 'doc':'dropped' }", "'string'"),
        (
            "{'y':1,'logicalType':7,'type':'int','y':2}",
            "{'type':'int','y':2,'logicalType':7}",
        ),
        (
            r"{'type':'int','x':[1e2,1e7,0.00010,-0,123456789012345678901,'\u001f\/\u00e9']}",
            r"{'type':'int','x':[100.0,1.0E7,1.0E-4,0,123456789012345678901,'\u001F/é']}",
        ),
        (
            "{'aliases':['n.A','m.B','A'],'x':1,'fields':[],'doc':'d','name':'n.É','type':'error'}",
            "{'type':'error','name':'É','namespace':'n','doc':'d','fields':[],'x':1,'aliases':['A','m.B']}",
        ),
        (
            &holder("R", "'float','x':1,'aliases':['b'],'order':'IGNORE','default':'2'"),
            &holder("R", "'float','default':2.0,'order':'ignore','aliases':['b'],'x':1"),
        ),
        (
            &holder("R", "[{'type':'R'},'int'],'default':1"),
            &holder("R", "['R','int'],'default':1"),
        ),
        (
            "[{'type':'map','values':'F'},{'type':'fixed','name':'F','size':1}]",
            "[{'type':'map','values':{'type':'fixed','name':'F','size':1}},'F']",
        ),
    ] {
        assert_eq!(schema(source).text(), json(expected));
        assert_eq!(schema(expected).text(), json(expected));
    }
}

#[test]
fn the_order_of_properties_does_not_count_but_a_doc_does() {
    let [sorted, unsorted, documented] = [
        "'x':{'a':1,'b':2},'y':1",
        "'y':1,'x':{'b':2,'a':1}",
        "'x':{'a':1,'b':2},'y':1,'doc':''",
    ]
    .map(|rest| schema(&holder("R", &format!("'int',{rest}"))));
    assert_eq!(unsorted.normalized(), sorted.text());
    assert_eq!(unsorted.identity(), sorted.identity());
    assert_ne!(documented.identity(), sorted.identity());
}

#[test]
fn only_new_schemas_are_validated() {
    for (text, expected) in [
        (
            &*holder("R", "['null','int'],'default':'x'"),
            r#"Invalid default for field a: "x" not a ["null","int"]"#,
        ),
        (&holder("R", "'int','default':2147483648"), "Invalid default"),
        (
            &holder("R", &(holder("S", "'int'") + ",'default':{}")),
            "Invalid default",
        ),
        (&holder("R", "'int','order':'up'"), "Invalid order"),
        (&record("a-b.R", ""), "Namespace part \"a-b\""),
        (&record("1R", ""), "Invalid record 1R"),
        (&record("R", "{'name':'a b','type':'int'}"), "a b"),
        (
            &record("R", "{'name':'a','type':'int'},{'name':'a','type':'int'}"),
            "Duplicate field",
        ),
        (
            "{'type':'enum','name':'E','symbols':['A','A']}",
            "Duplicate enum symbol",
        ),
        ("{'type':'enum','name':'E','symbols':['A'],'default':'B'}", "default"),
        ("['int',{'type':'int','logicalType':'date'}]", "Duplicate in union: int"),
        ("'int' }", "after the end"),
    ] {
        let error = parse(text, &[], Origin::New).err().unwrap().to_string();
        assert!(error.contains(expected), "{error}");
        assert!(parse(text, &[], Origin::Stored).is_ok(), "{text}");
    }
}

#[test]
fn texts_without_a_meaning_are_refused() {
    for text in [
        "",
        "1",
        "{}",
        "/*",
        "'R'",
        "['int',]",
        "[['int']]",
        "{'type':'array'}",
        "{'type':'int','x':01}",
        "{'type':'fixed','name':'F','size':-1}",
        &record("int", ""),
    ] {
        assert!(
            matches!(parse(text, &[], Origin::Stored), Err(Error::Invalid(_))),
            "{text}"
        );
    }
}

#[test]
fn types_of_dependencies_are_named_unless_resolved() {
    let base = holder("Base", "'int'");
    let (left, right) = (holder("Left", "'Base'"), holder("Right", &base));
    let with_diamond = |text: &str| parse(text, &[&base, &left, &right], Origin::New);
    let resolved = format!("[{},{}]", holder("Left", &base), holder("Right", "'Base'"));
    for text in ["['Left','Right']", &resolved] {
        let parsed = with_diamond(text).unwrap();
        assert_eq!(parsed.text(), json("['Left','Right']"));
        assert_eq!(parsed.in_other_form(), Ok(json(&resolved)));
        assert_eq!(parsed.identity(), schema(&resolved).identity());
    }
    assert_eq!(with_diamond("'Base'").unwrap().decode(&[2]), Ok(json("{'a':1}")));
    assert!(with_diamond(&holder("Base", "'int','doc':'other'")).is_ok());
    assert!(with_diamond(&holder("Base", "'long'")).is_err());
}
