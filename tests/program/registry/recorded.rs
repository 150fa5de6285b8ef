//! Replays exchanges that were recorded from Confluent's server 8.3.1. Their messages are left out. `$2` in a path is
//! the id from the second successful registration of a scenario.

use super::*;
use crate::support::combined::Nodes;
use ottla_text::percent;

#[test]
fn the_nodes_of_a_cluster_answer_in_turn_as_confluents_server_did() {
    let nodes = Nodes::start(ON, "");
    let registries = [1, 2, 3].map(|node| Rest::of(nodes.node(node)));
    let mut in_turn = registries.iter().cycle();
    // Pairs of a recorded id and ours. Each must always appear with the same partner.
    let mut pairs: Vec<(Value, Value)> = Vec::new();
    for line in include_str!("recorded.jsonl").lines() {
        let scenario = serde_json::from_str::<Value>(line).unwrap();
        let mut ids = Vec::new();
        for step in scenario["steps"].as_array().unwrap() {
            let request = step["request"].as_str().unwrap().to_owned();
            let request = (1..).zip(&ids).fold(request, |text, (n, id): (i32, &String)| {
                text.replace(&format!("${n}"), id)
            });
            let (status, body) = in_turn.next().unwrap().send(&request, &step["body"]).unwrap();
            let context = format!("{}: {request}: {body}", scenario["name"]);
            assert_eq!(
                comparable(&json!([status, body])),
                comparable(&step["answer"]),
                "{context}"
            );
            if let Some((recorded, ours)) = step["answer"][1].get("id").zip(body.get("id")) {
                assert!(
                    pairs.iter().all(|pair| (pair.0 == *recorded) == (pair.1 == *ours)),
                    "{context}"
                );
                pairs.push((recorded.clone(), ours.clone()));
                ids.push(ours.to_string());
            }
        }
        delete_all(&registries[0]);
    }
}

fn comparable(value: &Value) -> Value {
    let field = |(name, value): (&String, &Value)| match name.as_str() {
        "id" | "ts" | "message" => (name.clone(), Value::Null),
        "messages" => (name.clone(), value.as_array().unwrap().len().into()),
        _ => (name.clone(), comparable(value)),
    };
    match value {
        Value::Array(items) => items.iter().map(comparable).collect(),
        Value::Object(fields) => Value::Object(fields.iter().map(field).collect()),
        other => other.clone(),
    }
}

/// In the scenarios, subjects refer only to those before them in the alphabet.
fn delete_all(rest: &Rest) {
    for subject in rest.get("/subjects?deleted=true").as_array().unwrap().iter().rev() {
        let subject = percent::encode(subject.as_str().unwrap());
        rest.send(&format!("DELETE /mode/{subject}"), &Value::Null);
        rest.send(&format!("DELETE /subjects/{subject}"), &Value::Null);
        rest.call(&format!("DELETE /subjects/{subject}?permanent=true"), &Value::Null);
    }
}
