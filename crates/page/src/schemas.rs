//! Subjects and versions from this node's schema registry, with the viewer's rights.

use crate::Answer;
use crate::cluster::Cluster;
use crate::http::{Request, Response};
use ottla_client::hosting::{BoxFuture, Caller, FoundSchema, Registry, SchemaName};
use ottla_http::server as http_server;
use ottla_search::SchemaSource;
use ottla_text::percent;
use serde::Serialize;
use serde_json::Value;
use std::sync::Arc;

/// The registry, as one viewer sees it.
pub struct Schemas {
    pub registry: Arc<dyn Registry>,
    pub caller: Arc<dyn Caller>,
}

/// The values here and in `SubjectDetails` are responses of the registry, which are passed on unchanged.
#[derive(Serialize)]
struct SubjectList {
    subjects: Value,
}

#[derive(Serialize)]
struct SubjectDetails {
    versions: Value,
    shown: Value,
}

impl Schemas {
    pub(crate) async fn subjects(&self, cluster: &mut Cluster, request: &Request) -> Answer {
        check_password(cluster).await?;
        let subjects = self.get("/ottla/subjects", request).await?;
        cluster.answer(SubjectList { subjects })
    }

    /// The numbers of all versions of a subject, and one of them in full.
    pub(crate) async fn subject(&self, cluster: &mut Cluster, request: &Request) -> Answer {
        check_password(cluster).await?;
        let subject = percent::encode(request.value("subject").unwrap_or_default());
        let version = percent::encode(request.value("version").unwrap_or("latest"));
        let versions = format!("/subjects/{subject}/versions");
        let details = SubjectDetails {
            versions: self.get(&versions, request).await?,
            shown: self.get(&format!("{versions}/{version}"), request).await?,
        };
        cluster.answer(details)
    }

    async fn get(&self, path: &str, of_viewer: &Request) -> Result<Value, Response> {
        let request = http_server::Request::new("GET", path, of_viewer.peer);
        let response = self.registry.answer(request, self.caller.clone()).await;
        let body: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        if response.status == 200 {
            return Ok(body);
        }
        let message = body["message"].as_str();
        Err(Response::text(
            response.status,
            message.unwrap_or("The schema registry failed."),
        ))
    }
}

impl SchemaSource for Schemas {
    fn find(&self, name: SchemaName) -> BoxFuture<'_, FoundSchema> {
        self.registry.find_schema(name, self.caller.clone())
    }
}

/// A session lasts only as long as the brokers accept its password, and the registry does not ask them.
async fn check_password(cluster: &mut Cluster) -> Result<(), Response> {
    cluster.client.brokers("login").await?;
    Ok(())
}
