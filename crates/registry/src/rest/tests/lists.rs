use super::*;
use ottla_types::seeded::SplitMix;

#[test]
fn lists_follow_their_parameters() {
    let mut world = World::default();
    for (subject, doc) in [("a", "1"), ("a", "2"), ("a", "3"), ("ab", "1"), ("b", "1")] {
        world.register(subject, fixed(1, doc));
    }
    world.run("DELETE /subjects/a/versions/latest");
    world.run("DELETE /subjects/ab");
    for (path, expected) in [
        ("subjects/?subjectPrefix=:*:", json!(["a", "b"])),
        ("subjects?deleted=True&subjectPrefix=a&limit=-1", json!(["a", "ab"])),
        ("subjects?deletedOnly=true", json!(["ab"])),
        ("subjects/a/versions?deletedOnly=true", json!([3])),
        (
            "subjects/a/versions?deleted=true&deletedAsNegative=true&offset=1",
            json!([2, -3]),
        ),
        ("schemas/ids/1/subjects", json!(["a", "b"])),
        ("schemas/ids/3/versions", json!([])),
    ] {
        assert_eq!(world.run(&format!("GET /{path}")), expected, "{path}");
    }
    let latest = world.run("GET /schemas?latestOnly=true");
    assert_eq!(
        Vec::from_iter(latest.as_array().unwrap().iter().map(|it| it["id"].clone())),
        [2, 1]
    );
}

#[test]
fn after_random_changes_the_lists_agree_with_each_other_and_with_the_compacted_topic() {
    let mut world = World::default();
    let mut random = SplitMix(1);
    let mut below = |end| random.below(end);
    for _ in 0..6_000 {
        let subject = format!("/subjects/s{}", below(150));
        let permanent = below(2) == 0;
        let request = match below(8) {
            0 => format!("DELETE {subject}?permanent={permanent}"),
            1..4 => format!("DELETE {subject}/versions/{}?permanent={permanent}", 1 + below(8)),
            _ => format!("POST {subject}/versions"),
        };
        let body = fixed(1, &below(40).to_string());
        if request.starts_with("POST") || world.refusal(&request, body.clone()).is_none() {
            world.call(&request, body);
        }
    }
    let name = |version: &crate::model::state::Version| (version.subject.clone(), version.number);
    let all = Vec::from_iter(world.state.in_scope(None));
    for subject in (0..200).map(|number| format!("s{number}")) {
        let own = || all.iter().copied().filter(|version| *version.subject == subject);
        assert!(
            world.state.versions(&subject).map(name).eq(own().map(name)),
            "{subject}"
        );
        assert!(
            world.state.versions(&subject).rev().map(name).eq(own().rev().map(name)),
            "{subject}"
        );
        for id in 0..50 {
            assert!(
                world
                    .state
                    .with_id_in(id, &subject)
                    .map(name)
                    .eq(own().filter(|it| it.id == id).map(name))
            );
        }
    }
    let mut reloaded = World::default();
    world
        .compacted
        .iter()
        .for_each(|record| apply(&mut reloaded.state, record));
    assert!(reloaded.run("GET /schemas?deleted=true") == world.run("GET /schemas?deleted=true"));
    assert_eq!(reloaded.state.bytes, world.state.bytes);
}
