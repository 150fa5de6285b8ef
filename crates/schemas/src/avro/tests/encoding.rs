use super::*;

fn encode(schema: &Schema, value: &str) -> Result<Vec<u8>, Error> {
    schema.encode(&json(value), None, &Budget::default())
}

#[test]
fn decoded_records_are_encoded_to_the_same_bytes() {
    for (text, payload) in [
        ("'bytes'", &b"\x00\xff"[..]),
        ("['string','bytes']", b"\x02\x02\xff"),
        ("'long'", b"\xfd\xff\xff\xff\xff\xff\xff\xff\xff\x01"),
        ("{'type':'long','logicalType':'timestamp-millis'}", &[2]),
        ("[{'type':'bytes','logicalType':'decimal','precision':4}]", &[0, 2, 200]),
        ("{'type':'bytes','logicalType':'decimal','precision':4}", &[200]),
        ("'float'", &f32::MAX.to_le_bytes()),
        ("'double'", &f64::NEG_INFINITY.to_le_bytes()),
        ("'double'", &(-0.0f64).to_le_bytes()),
        ("{'type':'array','items':'int'}", &[4, 2, 1, 0]),
        ("{'type':'array','items':'int'}", &[0]),
        ("{'type':'map','values':'boolean'}", b"\x02\x02k\x01\x00"),
        ("[{'type':'map','values':'int'},'int']", &[2, 2]),
        ("{'type':'enum','name':'E','symbols':['A','B']}", &[2]),
        ("{'type':'fixed','name':'F','size':2}", &[0, 200]),
        (&holder("n.R", "['null','R']"), &[vec![2; 49], vec![0]].concat()),
    ] {
        let schema = schema(text);
        assert_eq!(
            encode(&schema, &schema.decode(payload).unwrap()).as_deref(),
            Ok(payload),
            "{text}"
        );
    }
}

#[test]
fn nullable_values_can_be_printed_without_wrappers_and_encoded_again() {
    let decimal = "['null',{'type':'bytes','logicalType':'decimal','precision':4,'scale':2}]";
    let maps = "['null',{'type':'map','values':['null',{'type':'map','values':'int'}]}]";
    for (text, payload, printed) in [
        (decimal, &[2, 2, 30][..], "0.30"),
        (decimal, &[0], "null"),
        ("['string','null']", b"\x00\x02a", "'a'"),
        ("['null','int','long']", &[4, 2], "{'long':1}"),
        ("['int','long']", &[2, 2], "{'long':1}"),
        (maps, b"\x02\x02\x02k\x02\x00\x00", "{'k':{}}"),
        // Without the wrapper, these would be encoded as other values.
        (maps, b"\x02\x02\x06map\x02\x00\x00", "{'map':{'map':{}}}"),
        (maps, b"\x02\x02\x08null\x00\x00", "{'map':{'null':null}}"),
        (
            &record("R", "{'name':'R','type':['null','R']}"),
            &[2, 0],
            "{'R':{'R':{'R':null}}}",
        ),
    ] {
        let schema = schema(text);
        let unwrapped = schema.decode_unwrapped(payload, &Budget::default());
        assert_eq!(unwrapped, Some(json(printed)), "{text}");
        assert_eq!(encode(&schema, printed).as_deref(), Ok(payload), "{text}");
    }
}

#[test]
fn wrappers_and_fields_with_defaults_may_be_left_out() {
    let map_or_int = "[{'type':'map','values':'int'},'int'],'default':{'int':1}";
    for (text, typed, meant) in [
        ("['null','bytes','string']", "'a'", "{'string':'a'}"),
        (
            "['double','int','long']",
            "9007199254740993",
            "{'long':9007199254740993}",
        ),
        ("['float','double']", "0.1", "{'double':0.1}"),
        (
            "['int',{'type':'map','values':'string'}]",
            "{'int':'a'}",
            "{'map':{'int':'a'}}",
        ),
        ("['null','Imported']", "{}", "{'Imported':{'a':7}}"),
        (&holder("R", map_or_int), "{}", "{'a':{'map':{'int':1}}}"),
        (&holder("R", "['float','int'],'default':1"), "{}", "{'a':{'float':1.0}}"),
    ] {
        let schema = parse(text, &[&holder("Imported", "'int','default':7")], Origin::New).unwrap();
        assert_eq!(schema.decode(&encode(&schema, typed).unwrap()), Ok(json(meant)));
    }
}

#[test]
fn an_error_names_its_field() {
    let list = &format!("['null','int',{{'type':'array','items':{}}}]", holder("Item", "'int'"))[..];
    for (text, value, error) in [
        (list, "[{'a':1},{'a':'2'}]", "a[1].a: expected int, found '2'"),
        (list, "{'array':[{}]}", "a[0].a: this field is required"),
        (list, "[{'b':1}]", "a[0].b: the schema has no such field"),
        (list, "true", "a: expected one of [null, int, array], found true"),
        ("['null','int']", "2147483648", "a: expected int, found 2147483648"),
        ("'long'", "1.5", "a: expected long, found 1.5"),
        ("'float'", "1e39", "a: expected float, found 1e39"),
        (
            "{'type':'map','values':'int'}",
            "{'k':null}",
            "a.k: expected int, found null",
        ),
        (
            "{'type':'enum','name':'E','symbols':['A']}",
            "'B'",
            "a: expected one of [A], found 'B'",
        ),
        (
            "{'type':'fixed','name':'F','size':2}",
            "'x'",
            "a: expected 2 bytes, found 'x'",
        ),
        (
            "'int'",
            "1}",
            "the record is not JSON: trailing characters at line 1 column 8",
        ),
    ] {
        let encoded = encode(&schema(&holder("R", text)), &format!("{{'a':{value}}}"));
        assert_eq!(encoded, Err(Error::Invalid(json(error))));
    }
}

#[test]
fn depth_size_and_attempts_are_limited() {
    let nested = |depth| format!("{}0{}", "{'a':".repeat(depth), "}".repeat(depth));
    let large = holder("R", &format!("'string','default':'{}'", "x".repeat(100_000)));
    for (text, value) in [
        (holder("R", "['int','R']"), nested(51)),
        (holder("R", "['int','R']"), nested(10_000)),
        (holder("R", "'R','default':{}"), "{}".into()),
        (holder("R", &format!("['R',{}]", holder("S", "['R','S']"))), nested(45)),
        (
            format!("{{'type':'array','items':{large}}}"),
            format!("[{}]", ["{}"; 200].join(",")),
        ),
    ] {
        let encoded = encode(&parse(&text, &[], Origin::Stored).unwrap(), &value);
        assert!(matches!(encoded, Err(Error::TooComplex(_))), "{text:.100}");
    }
}

#[test]
fn defaults_that_double_at_each_level_are_refused() {
    let text = (1..40).fold(holder("R0", "'null','default':null"), |inner, level| {
        let first = format!("{{'name':'a','type':{inner},'default':{{}}}}");
        let second = format!("{{'name':'b','type':'R{}','default':{{}}}}", level - 1);
        format!("{{'type':'record','name':'R{level}','fields':[{first},{second}]}}")
    });
    let schema = parse(&text, &[], Origin::Stored).unwrap();
    assert!(matches!(
        schema.encode("{}", None, &Budget::of(50_000)),
        Err(Error::TooComplex(_))
    ));
}

#[test]
fn a_chain_of_references_does_not_overflow_the_stack() {
    let mut chain = vec![holder("R0", "'int'")];
    chain.extend((1..1000).map(|level| holder(&format!("R{level}"), &format!("['null','R{}']", level - 1))));
    let chain: Vec<_> = chain.iter().map(String::as_str).collect();
    let encode_with = |root| encode(&parse(root, &chain, Origin::Stored).unwrap(), "{'a':null}");
    assert_eq!(encode_with("['R99']"), Ok(vec![0, 0]));
    assert!(matches!(encode_with("['R999']"), Err(Error::TooComplex(_))));
}
