//! Redpanda's admin API, as far as health checks and the management of users need it. All answers come from the
//! brokers.
//!
//! The API runs in the helper process that `port.rs` starts, and keeps no state. For each HTTP request it connects to
//! the brokers as an ordinary Kafka client.

use crate::http::HttpRequest;
use crate::settings::jaas;
use crate::users;
use ottla_client::client::Client;
use ottla_client::client::settings::ClientSettings;
use ottla_config::Properties;
use ottla_http::server::Response;
use ottla_text::json::Json;
use ottla_types::{ErrorCode, NodeId};
use std::error::Error;

/// Timeout for health checks.
const TIMEOUT_MS: &str = "1000";
/// Timeout for changes. It is longer, because scripts may send changes while the broker is still starting.
const LONG_TIMEOUT_MS: &str = "5000";

/// The brokers that the admin API manages.
#[derive(Clone, Default)]
pub struct Cluster {
    /// Bootstrap servers, as `HOST:PORT` separated by commas.
    pub servers: String,
    /// Value of `sasl.jaas.config` for PLAIN, if the brokers require a login.
    pub login: Option<String>,
    /// Whether callers must log in as one of `superusers` to see or change users.
    pub is_guarded: bool,
    pub superusers: Vec<String>,
    /// The public host names under which callers may see or change users without a login.
    pub hosts: Vec<String>,
    /// Kafka's `ssl.*` properties with the certificates of the admin API, if it uses TLS.
    pub certificates: Option<Properties>,
}

/// A SASL mechanism and the value of `sasl.jaas.config`.
type Login = (&'static str, String);

impl Cluster {
    /// The login for requests that the admin API makes in its own name. `None` if the brokers require no login.
    fn own_login(&self) -> Option<Login> {
        self.login.clone().map(|login| ("PLAIN", login))
    }

    /// Returns the logins to try, one after the other. A caller's SCRAM mechanism is unknown, so both are tried. An
    /// entry `None` means to connect without a login. The list is empty if the caller must log in but has sent no name
    /// and password.
    fn logins(&self, question: &HttpRequest<'_>) -> Vec<Option<Login>> {
        if !self.is_guarded {
            return vec![self.own_login()];
        }
        let login = question.login.iter().flat_map(|(name, password)| {
            let login = jaas::login(jaas::SCRAM, [("username", name.as_str()), ("password", password)]);
            ["SCRAM-SHA-256", "SCRAM-SHA-512"].map(|mechanism| Some((mechanism, login.clone())))
        });
        login.collect()
    }

    /// Creates a client for the brokers. `timeout` is its time limit in milliseconds.
    fn client(&self, login: Option<Login>, timeout: &str) -> Result<Client, Box<dyn Error>> {
        let mut given = Properties::from([("default.api.timeout.ms".to_owned(), timeout.to_owned())]);
        if let Some((mechanism, login)) = &login {
            let login = [
                ("security.protocol", "SASL_PLAINTEXT"),
                ("sasl.mechanism", mechanism),
                ("sasl.jaas.config", login),
            ];
            given.extend(login.map(|(key, value)| (key.to_owned(), value.to_owned())));
        }
        Ok(Client::new(ClientSettings::new(
            &self.servers,
            &given,
            "administration",
        )?))
    }

    /// Returns the ids of the live brokers. There are none while the brokers refuse connections.
    async fn brokers(&self) -> Vec<NodeId> {
        let Ok(mut client) = self.client(self.own_login(), TIMEOUT_MS) else {
            return Vec::new();
        };
        let brokers = client.brokers("listNodes").await;
        brokers.map_or_else(
            |_| Vec::new(),
            |brokers| brokers.into_iter().map(|(id, _)| id).collect(),
        )
    }
}

/// Returns the HTTP response to a request, or `None` if this API does not know the method or path.
pub async fn answer(question: &HttpRequest<'_>, cluster: &Cluster) -> Option<Response> {
    let reply = match (users::read(question), question.path) {
        (Some(user_request), _) => change(question, user_request, cluster).await,
        (None, path @ ("/v1/brokers" | "/v1/status/ready" | "/v1/cluster/health_overview"))
            if question.method == "GET" =>
        {
            page(path, &cluster.brokers().await)
        }
        _ => return None,
    };
    Some(json_response(reply))
}

pub fn json_response((status, body): (u16, Json)) -> Response {
    Response {
        kind: "application/json",
        ..Response::text(status, body.to_string())
    }
}

/// An error in the form that `rpk` shows.
pub fn refused(status: u16, reason: String) -> (u16, Json) {
    (status, Json::of([("message", Json::text(reason))]))
}

/// Carries out a request about users, and returns the HTTP status and the body. If the brokers refuse every login of
/// the caller, the status is 401.
async fn change(
    question: &HttpRequest<'_>,
    user_request: Result<users::UserRequest, String>,
    cluster: &Cluster,
) -> (u16, Json) {
    let user_request = match user_request {
        Ok(user_request) => user_request,
        Err(reason) => return refused(400, reason),
    };
    let is_superuser = question
        .login
        .as_ref()
        .is_some_and(|(name, _)| cluster.superusers.contains(name));
    for login in cluster.logins(question) {
        let mut client = match cluster.client(login, LONG_TIMEOUT_MS) {
            Ok(client) => client,
            Err(reason) => return refused(503, reason.to_string()),
        };
        let response = if cluster.is_guarded && !is_superuser {
            // The password is checked first, so that strangers do not learn the names of the superusers.
            let logged_in = client.brokers("listNodes").await;
            logged_in.map(|_| refused(403, "only superusers may manage users".to_owned()))
        } else {
            users::fulfil(&user_request, &mut client).await.map(|body| (200, body))
        };
        match response {
            Ok(response) => return response,
            // The password may belong to the other SCRAM mechanism: try the next login.
            Err(failure) if cluster.is_guarded && failure.code == ErrorCode::SaslAuthenticationFailed => {}
            Err(failure) => return refused(users::status(&failure), failure.to_string()),
        }
    }
    refused(401, "the name and password of a user are needed".to_owned())
}

/// Returns the HTTP status and the body of a health check. The cluster counts as ready and healthy as soon as one
/// broker is alive, and brokers that are down are not reported.
fn page(path: &str, brokers: &[NodeId]) -> (u16, Json) {
    let is_ready = !brokers.is_empty();
    let ids = || Json::List(brokers.iter().map(Json::number).collect());
    match path {
        "/v1/status/ready" if is_ready => (200, Json::of([("status", Json::text("ready"))])),
        // Without a broker the status is 503, so that a health check which only looks at the status keeps waiting.
        "/v1/status/ready" => (503, Json::of([("status", Json::text("booting"))])),
        "/v1/brokers" => {
            let broker = |id| {
                Json::of([
                    ("node_id", Json::number(id)),
                    ("membership_status", Json::text("active")),
                    ("is_alive", Json::Bool(true)),
                ])
            };
            (200, Json::List(brokers.iter().map(broker).collect()))
        }
        _ => {
            let health = [
                ("is_healthy", Json::Bool(is_ready)),
                ("all_nodes", ids()),
                ("nodes_down", Json::List(Vec::new())),
            ];
            (200, Json::of(health))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_admin_api_reports_ready_once_a_broker_is_registered() {
        for (path, brokers, status, told) in [
            ("/v1/status/ready", &[][..], 503, r#"{"status":"booting"}"#),
            ("/v1/status/ready", &[0], 200, r#"{"status":"ready"}"#),
            (
                "/v1/brokers",
                &[0],
                200,
                r#"[{"node_id":0,"membership_status":"active","is_alive":true}]"#,
            ),
            (
                "/v1/cluster/health_overview",
                &[0, 1],
                200,
                r#"{"is_healthy":true,"all_nodes":[0,1],"nodes_down":[]}"#,
            ),
        ] {
            let (code, page) = page(path, brokers);
            assert_eq!((code, page.to_string().as_str()), (status, told), "{path}");
        }
    }

    #[tokio::test]
    async fn the_admin_api_ignores_unknown_methods_and_paths() {
        let cluster = Cluster {
            servers: "localhost:1".to_owned(),
            ..Cluster::default()
        };
        for (method, path) in [("GET", ""), ("POST", "/v1/brokers"), ("GET", "/v1/security/users/a")] {
            let question = HttpRequest {
                method,
                path,
                ..HttpRequest::default()
            };
            assert!(answer(&question, &cluster).await.is_none());
        }
    }

    #[tokio::test]
    async fn invalid_requests_get_an_error() {
        let cluster = Cluster {
            servers: "localhost:1".to_owned(),
            ..Cluster::default()
        };
        for body in ["{", r#"{"username":"a","password":"p","algorithm":"SCRAM-SHA-1"}"#] {
            let question = HttpRequest {
                method: "POST",
                path: "/v1/security/users",
                body: body.as_bytes(),
                login: None,
            };
            let answer = answer(&question, &cluster).await.expect("about users");
            assert_eq!(answer.status, 400, "{body}");
        }
    }
}
