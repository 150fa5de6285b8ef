//! Subjects and versions from this node's schema registry, with the viewer's rights.

use crate::Answer;
use crate::cluster::Cluster;
use crate::http::{Request, Response};
use ottla_client::hosting::{Caller, DecodedPart, EncodedPart, Registry};
use ottla_http::server as http_server;
use ottla_text::json::Json;
use ottla_text::percent;
use std::sync::Arc;

/// The registry, as one viewer sees it.
pub struct Schemas {
    pub registry: Arc<dyn Registry>,
    pub caller: Arc<dyn Caller>,
}

impl Schemas {
    pub(crate) async fn subjects(&self, cluster: &mut Cluster, request: &Request) -> Answer {
        check_password(cluster).await?;
        Ok(Json::of([("subjects", self.get("/ottla/subjects", request).await?)]))
    }

    /// The numbers of all versions of a subject, and one of them in full.
    pub(crate) async fn subject(&self, cluster: &mut Cluster, request: &Request) -> Answer {
        check_password(cluster).await?;
        let subject = percent::encode(request.value("subject").unwrap_or_default());
        let version = percent::encode(request.value("version").unwrap_or("latest"));
        let versions = format!("/subjects/{subject}/versions");
        Ok(Json::of([
            ("versions", self.get(&versions, request).await?),
            ("shown", self.get(&format!("{versions}/{version}"), request).await?),
        ]))
    }

    pub(crate) async fn decode(&self, parts: Vec<EncodedPart>, max_bytes: usize) -> Vec<Result<DecodedPart, String>> {
        self.registry.decode(parts, max_bytes, self.caller.clone()).await
    }

    async fn get(&self, path: &str, of_viewer: &Request) -> Answer {
        let request = http_server::Request::new("GET", path, of_viewer.peer);
        let response = self.registry.answer(request, self.caller.clone()).await;
        let body = Json::parse(&String::from_utf8_lossy(&response.body)).unwrap_or(Json::Null);
        if response.status == 200 {
            return Ok(body);
        }
        let message = body.field("message").and_then(Json::as_text);
        Err(Response::text(
            response.status,
            message.unwrap_or("The schema registry failed."),
        ))
    }
}

/// A session lasts only as long as the brokers accept its password, and the registry does not ask them.
async fn check_password(cluster: &mut Cluster) -> Result<(), Response> {
    cluster.client.brokers("login").await?;
    Ok(())
}
