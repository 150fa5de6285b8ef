//! Schemas in all three formats, and records that claim to follow them.

use ottla_schemas::{Budget, Dependency, Direction, Error, Format, Origin, Schema, Source};

/// The input is a schema, and after a zero byte anything else: it serves as a reference, as an earlier version and as a
/// record.
pub fn fuzz(data: &[u8]) {
    let mut parts = data.splitn(2, |byte| *byte == 0);
    let text = String::from_utf8_lossy(parts.next().unwrap_or_default());
    let rest = parts.next().unwrap_or(data);
    let other = String::from_utf8_lossy(rest);
    let reference = [Dependency {
        name: "other",
        text: &other,
    }];
    let dependencies = if text.contains("other") { &reference[..] } else { &[] };
    for (format, origin) in Format::ALL
        .into_iter()
        .flat_map(|it| [(it, Origin::New), (it, Origin::Stored)])
    {
        let budget = Budget::of(200_000);
        let parse = |text: &str, origin| {
            Schema::parse(
                format,
                Source {
                    text,
                    dependencies,
                    origin,
                },
                &budget,
            )
        };
        let Ok(schema) = parse(&text, origin) else { continue };
        let _ = (schema.identity(), schema.in_other_form(), schema.decode(rest));
        for printed in [schema.text(), schema.normalized()] {
            match parse(&printed, Origin::Stored) {
                _ if origin == Origin::Stored => {}
                Ok(again) => assert_eq!(again.text(), printed),
                Err(error) => assert!(matches!(error, Error::TooComplex(_)), "{error}: {printed}"),
            }
        }
        if let Ok(earlier) = parse(&other, Origin::Stored) {
            let _ = [Direction::Backward, Direction::Forward].map(|it| schema.compare(&earlier, it, &budget));
        }
    }
}
