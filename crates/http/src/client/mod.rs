//! HTTP requests to identity providers, collectors of metrics and the admin API. The calls block. Time and size of the
//! response are limited.

mod connector;

use ottla_tls::{Security, TlsError, TlsSettings};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use ureq::Agent;
use ureq::http::StatusCode;
use ureq::tls::{Certificate, RootCerts, TlsConfig};
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{Connector, TcpConnector};

/// Why a request has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HttpError {
    #[error(transparent)]
    TrustStore(#[from] TlsError),
    /// There was no complete response.
    #[error("{0}")]
    Transport(String),
    #[error("HTTP status {0}")]
    Status(StatusCode),
}

impl From<ureq::Error> for HttpError {
    fn from(error: ureq::Error) -> HttpError {
        HttpError::Transport(error.to_string())
    }
}

/// Maximum size of a response. The largest ones have a schema in a JSON string.
const MAX_BYTES: u64 = 4 << 20;
/// Default time limit for connecting and for reading.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Time limits for connecting to a provider and for its response.
#[derive(Clone, Copy, PartialEq)]
pub struct Timeouts {
    pub connect: Duration,
    pub read: Duration,
}

impl Default for Timeouts {
    fn default() -> Timeouts {
        Timeouts {
            connect: TIMEOUT,
            read: TIMEOUT,
        }
    }
}

/// The status and the body of a response.
pub struct HttpResponse {
    pub status: u16,
    pub text: String,
}

/// Sends a GET request. The settings contain the trusted certificates.
pub fn get(url: &str, settings: &TlsSettings) -> Result<HttpResponse, HttpError> {
    let agent = agent(url, Some(settings), Timeouts::default(), 10)?;
    read(agent.get(url).call())
}

/// Sends a form. Redirects are not followed, because the form contains secrets.
pub fn post(
    url: &str,
    settings: &TlsSettings,
    timeout: Timeouts,
    authorization: Option<&str>,
    form: &str,
) -> Result<HttpResponse, HttpError> {
    let mut request = agent(url, Some(settings), timeout, 0)?
        .post(url)
        .header("Accept", "application/json")
        .header("Cache-Control", "no-cache")
        .header("Content-Type", "application/x-www-form-urlencoded");
    if let Some(authorization) = authorization {
        request = request.header("Authorization", authorization);
    }
    read(request.send(form))
}

/// Sends a body, and fails unless the response reports success. It trusts the certificates of the system.
pub fn post_bytes(url: &str, content_type: &str, body: &[u8]) -> Result<(), HttpError> {
    let request = agent(url, None, Timeouts::default(), 0)?.post(url);
    let answer = request.header("Content-Type", content_type).send(body);
    match answer?.status() {
        status if status.is_success() => Ok(()),
        status => Err(HttpError::Status(status)),
    }
}

/// Sends a request with any method and a JSON body, which may be empty. `target` is a URL without its scheme, because
/// `security` decides whether TLS is used. Redirects are not followed, because the request may contain passwords.
pub fn send(
    security: &Security,
    method: &str,
    target: &str,
    authorization: Option<&str>,
    json: &str,
) -> io::Result<HttpResponse> {
    let scheme = if matches!(security, Security::None) {
        "http"
    } else {
        "https"
    };
    let mut request = ureq::http::Request::builder()
        .method(method)
        .uri(format!("{scheme}://{target}"))
        .header("Content-Type", "application/json");
    if let Some(authorization) = authorization {
        request = request.header("Authorization", authorization);
    }
    let config = Agent::config_builder()
        .timeout_global(Some(TIMEOUT))
        .max_redirects(0)
        .http_status_as_error(false)
        .proxy(None)
        .build();
    let connector = ().chain(TcpConnector::default()).chain(connector::TlsConnector(security.clone()));
    let agent = Agent::with_parts(config, connector, DefaultResolver::default());
    match agent.run(request.body(json).map_err(io::Error::other)?) {
        Err(ureq::Error::Timeout(_)) => Err(io::ErrorKind::TimedOut.into()),
        Err(ureq::Error::Io(error)) => Err(error),
        answer => read(answer).map_err(io::Error::other),
    }
}

/// An HTTP client that trusts the configured certificates, or else those of the system. It uses no proxy, and follows
/// no redirect from HTTPS to HTTP.
fn agent(url: &str, settings: Option<&TlsSettings>, timeout: Timeouts, redirects: u32) -> Result<Agent, HttpError> {
    let trusted = settings.map(ottla_tls::trusted).transpose()?.flatten();
    let trusted = trusted.unwrap_or_else(ottla_tls::trusted_by_system);
    let trusted = trusted
        .iter()
        .map(|certificate| Certificate::from_der(certificate).to_owned());
    let secured = TlsConfig::builder()
        .root_certs(RootCerts::new_with_certs(&trusted.collect::<Vec<_>>()))
        .unversioned_rustls_crypto_provider(Arc::new(ottla_tls::provider()))
        .build();
    let agent = Agent::config_builder()
        .timeout_connect(Some(timeout.connect))
        .timeout_global(Some(timeout.connect + timeout.read))
        .https_only(has_scheme(url, "https"))
        .max_redirects(redirects)
        .http_status_as_error(false)
        .proxy(None)
        .tls_config(secured)
        .build();
    Ok(agent.new_agent())
}

/// Whether the URL has this scheme. Upper and lower case are equal.
pub fn has_scheme(url: &str, scheme: &str) -> bool {
    url.split_once(':')
        .is_some_and(|(named, _)| named.eq_ignore_ascii_case(scheme))
}

/// Returns the path of a `file:` URL, with any number of slashes.
pub fn file_of(url: &str) -> Option<PathBuf> {
    let (_, path) = url.split_once(':').filter(|_| has_scheme(url, "file"))?;
    Some(format!("/{}", path.trim_start_matches('/')).into())
}

fn read(answer: Result<ureq::http::Response<ureq::Body>, ureq::Error>) -> Result<HttpResponse, HttpError> {
    let mut answer = answer?;
    let text = answer.body_mut().with_config().limit(MAX_BYTES).read_to_string();
    Ok(HttpResponse {
        status: answer.status().as_u16(),
        text: text?,
    })
}
