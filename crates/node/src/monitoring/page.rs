//! The web page, and the JSON data that it shows. The data comes from the cluster through an ordinary Kafka client
//! without credentials.

use crate::monitoring::http::{Request, Response};
use crate::monitoring::messages::From;
use crate::monitoring::{Watched, cluster, messages};
use ottla_base::json::Json;
use ottla_base::protocol::principal::Principal;
use ottla_remote::client::Client;
use ottla_remote::client::failure::Failure;
use std::collections::HashSet;
use std::time::Duration;

/// The whole page with its script and style, compiled into the program.
const PAGE: &str = include_str!("page.html");
/// Time limit for requests of the page.
const PATIENCE: Duration = Duration::from_secs(5);

pub fn page() -> Response {
    Response {
        kind: "text/html; charset=utf-8",
        ..Response::text(200, PAGE)
    }
}

/// Data for the page; `None` for an unknown path.
pub async fn data(watched: &Watched, request: &Request) -> Option<Response> {
    let what = request.path.strip_prefix("/api/")?;
    // If anonymous users are super users, the page would show everything to everyone, so it shows nothing.
    let authorizer = watched.services.security.authorizer.as_ref();
    if authorizer.is_some_and(|authorizer| authorizer.super_users.contains(&Principal::anonymous().to_string())) {
        let reason = "anonymous users are super users of this cluster, so this page would show everything to everyone and is disabled\n";
        return Some(Response::text(403, reason));
    }
    let mut client = watched.client(PATIENCE);
    let topic = request.value("topic").unwrap_or_default();
    let found = match what {
        "cluster" => cluster::overview(&mut client).await,
        "topic" => cluster::topic(&mut client, topic).await,
        "groups" => cluster::groups(&mut client).await,
        "traffic" => traffic(watched, &mut client).await,
        "messages" => read_messages(&mut client, topic, request).await,
        _ => return None,
    };
    Some(match found {
        Ok(found) => json(&found),
        Err(failure) => Response::text(503, failure.to_string()),
    })
}

/// Serves `/api/messages`. `from` is an offset, `oldest`, or anything else for the newest. `count` is 50 unless given.
async fn read_messages(client: &mut Client, topic: &str, request: &Request) -> Result<Json, Failure> {
    let number = |name: &str| request.value(name).and_then(|text| text.parse::<i64>().ok());
    let wanted = messages::MessageQuery {
        topic,
        partition: number("partition").and_then(|partition| partition.try_into().ok()),
        from: match (request.value("from"), number("from")) {
            (_, Some(offset)) => From::Offset(offset),
            (Some("oldest"), _) => From::Oldest,
            _ => From::Newest,
        },
        count: number("count").map_or(50, |count| count.clamp(1, messages::MOST as i64) as usize),
    };
    messages::read(client, &wanted).await
}

/// Bytes in, bytes out and messages of each topic since this broker started, with the current time. Only includes
/// topics that an anonymous client may see.
async fn traffic(watched: &Watched, client: &mut Client) -> Result<Json, Failure> {
    let known = client.topics("metadata", None).await?;
    let visible: HashSet<&str> = known.topics.iter().filter_map(|topic| topic.name.as_deref()).collect();
    let topics = watched.services.partitions.hosting.brokers.topics.all().into_iter();
    let topics = topics.filter(|(topic, _)| visible.contains(&**topic));
    let topics = topics.map(|(topic, traffic)| {
        let counts = [&traffic.bytes_in, &traffic.bytes_out, &traffic.messages_in];
        let counts = counts.iter().map(|count| Json::number(count.get()));
        (topic.to_string(), Json::List(counts.collect()))
    });
    Ok(Json::of([
        ("time", Json::number(watched.services.process.clock.uptime().0)),
        ("topics", Json::Object(topics.collect())),
    ]))
}

fn json(value: &Json) -> Response {
    Response {
        kind: "application/json",
        ..Response::text(200, value.to_string())
    }
}
