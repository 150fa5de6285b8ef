//! Large and hostile schemas. Test threads have a stack of 2 MiB.

use super::{compare, expand, parse};
use crate::limits::MAX_INCOMPATIBILITIES;
use crate::{Budget, Direction, Error, Format, Origin, Schema, Source};

/// Repeats a text with commas, with the index for `@` and the next index for `+`.
fn repeat(text: &str, count: usize) -> String {
    let one = |index: usize| {
        text.replace('@', &index.to_string())
            .replace('+', &(index + 1).to_string())
    };
    (0..count).map(one).collect::<Vec<_>>().join(",")
}

fn chain(link: &str, count: usize) -> String {
    let links = repeat(&format!("'@':{}", link.replace("NEXT", "{'$ref':'#/d/+'}")), count);
    format!("{{'$ref':'#/d/0','d':{{{links},'{count}':INT}}}}")
}

#[test]
fn large_schemas_are_compared_and_reports_stay_small() {
    let event = "{'type':'object','properties':{'kind':{'const':@},'a':STR}}";
    for narrow in [
        format!("{{'properties':{{{}}}}}", repeat("'p@':{'oneOf':[NULL,INT]}", 5000)),
        format!("{{'oneOf':[{},INT]}}", repeat(event, 1000)),
        format!(
            "{{'items':INT,'allOf':[{}]}}",
            repeat("{'oneOf':[{'required':['a@']},{'required':['b@']}]}", 40)
        ),
        format!("{{'properties':{{'{}':INT}}}}", "é".repeat(50_000)),
        format!("{}INT{}", "{'items':".repeat(199), "}".repeat(199)),
        chain("NEXT", 500),
        chain("{'items':NEXT}", 3000),
        chain("{'allOf':[NEXT,NEXT]}", 100),
        chain(
            "{'type':'object','properties':{'a':{'anyOf':[NEXT,NULL]},'b':NEXT,'c':{'$ref':'#'}}}",
            500,
        ),
    ] {
        let wide = narrow.replace("INT", "NUM");
        assert_eq!(compare(&narrow, &wide), Ok(vec![]), "{narrow:.80}");
        let found = compare(&wide, &narrow).unwrap();
        assert!((1..=MAX_INCOMPATIBILITIES).contains(&found.len()), "{narrow:.80}");
        assert!(found.iter().all(|one| one.description.len() < 1500));
    }
}

#[test]
fn excessive_nesting_and_numbers_are_refused() {
    for value in [
        "[".repeat(50_000) + &"]".repeat(50_000),
        "1".repeat(1001),
        "1e99999999999".into(),
    ] {
        assert!(matches!(
            parse(&format!("{{'const':{value}}}")),
            Err(Error::TooComplex(_))
        ));
    }
}

#[test]
fn cycles_and_unsupported_patterns_are_compatible_with_themselves() {
    for keywords in [
        "'$ref':'#'",
        "'not':{'$ref':'#'}",
        "'anyOf':[{'$ref':'#'},STR]",
        "'allOf':[{'$ref':'#'}],'unevaluatedProperties':false",
        "'properties':{'a':STR},'patternProperties':{'(?!a)':INT,'(((){9999}){9999}){9999}':INT}",
    ] {
        let found = compare(&format!("{{{keywords}}}"), &format!("{{{keywords},'title':'t'}}"));
        assert_eq!(found, Ok(vec![]), "{keywords}");
    }
}

#[test]
fn work_that_grows_faster_than_the_text_is_paid_from_the_budget() {
    let long = "a".repeat(20_000);
    for text in [
        chain("{'anyOf':[NEXT,NEXT]}", 50),
        chain("{'allOf':[NEXT],'unevaluatedProperties':false}", 500),
        format!("{{'$id':'{long}/','items':[{}]}}", repeat("{'$id':'@'}", 500)),
        format!("{{'properties':{{'{long}':INT}},'patternProperties':{{'a{{500}}b':INT}}}}"),
    ] {
        let budget = Budget::of(200_000);
        let parse = |text: &str| {
            Schema::parse(
                Format::Json,
                Source {
                    text: &expand(text),
                    dependencies: &[],
                    origin: Origin::New,
                },
                &budget,
            )
        };
        let found = parse(&text)
            .and_then(|old| parse(&text.replace("INT", "STR"))?.compare(&old, Direction::Backward, &budget));
        assert!(matches!(found, Err(Error::TooComplex(_))), "{text:.80}");
    }
}
