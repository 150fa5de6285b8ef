//! The admin API on top of `ottla_http::server`: its limits, and the parts of a request that it looks at.

use crate::administration::{Cluster, json_response, refused};
use crate::{administration, users};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ottla_http::server as http_server;
use ottla_http::server::{Handler, Options, Request, Response, ResponseFuture, Server};
use ottla_system::TcpListener;
use ottla_tls::Security;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// Maximum size of the headers of a request, and of its body.
const MAX_REQUEST_BYTES: usize = 16 << 10;
/// Maximum number of requests about users that are handled at once. They may wait seconds for the brokers, and must
/// leave connections for health checks.
const MAX_USER_REQUESTS: usize = 32;

/// An HTTP request.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct HttpRequest<'a> {
    pub method: &'a str,
    /// The path without its query string and without slashes at the end.
    pub path: &'a str,
    /// Name and password from the `Authorization` header.
    pub login: Option<(String, String)>,
    pub body: &'a [u8],
}

impl HttpRequest<'_> {
    fn of(request: &Request) -> HttpRequest<'_> {
        HttpRequest {
            method: &request.method,
            path: request.path.trim_end_matches('/'),
            login: request.header("authorization").and_then(login),
            body: &request.body,
        }
    }
}

/// Serves the admin API until the process ends.
pub async fn serve(socket: TcpListener, cluster: Cluster, security: Security) {
    let options = Options {
        tls: Box::new(move || security.clone()),
        ..Options::new(MAX_REQUEST_BYTES, MAX_REQUEST_BYTES)
    };
    let user_requests = Semaphore::new(MAX_USER_REQUESTS);
    http_server::serve(Arc::new(socket), options, Box::new(AdminApi { cluster, user_requests })).await;
}

struct AdminApi {
    cluster: Cluster,
    user_requests: Semaphore,
}

impl Handler for AdminApi {
    fn handle<'a>(&'a self, request: Request, server: &'a Server) -> ResponseFuture<'a> {
        Box::pin(async move {
            // Browsers name the origin of each change. Any web page could otherwise create users on localhost.
            if request.header("origin").is_some() {
                return Ok(Response::text(403, "Web pages may not use the admin API\n"));
            }
            let _permit = if request.path.starts_with(users::PATH) {
                if !self.cluster.is_guarded
                    && let Err(foreign) = request.check_host(&self.cluster.hosts)
                {
                    return Ok(json_response(refused(403, foreign.to_string())));
                }
                Some(server.acquire(&self.user_requests).await?)
            } else {
                None
            };
            let response = administration::answer(&HttpRequest::of(&request), &self.cluster).await;
            Ok(response.unwrap_or_else(|| Response::text(404, "")))
        })
    }
}

/// Reads an `Authorization` header: `Basic`, then `NAME:PASSWORD` in base64.
fn login(text: &str) -> Option<(String, String)> {
    let (scheme, text) = text.split_once(' ')?;
    let bytes = BASE64_STANDARD.decode(text.trim()).ok()?;
    let text = String::from_utf8(bytes)
        .ok()
        .filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    let (name, password) = text.split_once(':')?;
    Some((name.to_owned(), password.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_login_is_decoded_and_a_final_slash_is_ignored() {
        let request = Request {
            method: "POST".to_owned(),
            path: "/v1/security/users/".to_owned(),
            query: "x".to_owned(),
            headers: vec![("authorization".to_owned(), "Basic YTpiOmM=".to_owned())],
            body: b"{  }".to_vec(),
            peer: [127, 0, 0, 1].into(),
            is_local: true,
            certified_user: None,
        };
        let question = HttpRequest::of(&request);
        let method = "POST";
        let path = "/v1/security/users";
        let body = &b"{  }"[..];
        let login = Some(("a".to_owned(), "b:c".to_owned()));
        assert_eq!(
            question,
            HttpRequest {
                method,
                path,
                login,
                body
            }
        );
    }

    #[test]
    fn only_valid_basic_authentication_is_accepted() {
        for text in ["", "Basic", "Basic YQ==", "Basic /w==", "Basic %", "Bearer YTpi"] {
            assert_eq!(login(text), None, "{text}");
        }
    }
}
