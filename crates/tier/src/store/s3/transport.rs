//! HTTP for `object_store`, with limits on what a response can do.
//!
//! The body of an error can echo the key id, the token and the signature, and the library would put it into its errors.
//! So the library gets only the status and the error code.

use http_body_util::{BodyExt, Limited};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody, HttpService,
    ReqwestConnector,
};
use std::error::Error;
use std::pin::Pin;

/// Limit for a body, besides the range that was requested. A page of a listing has less than 2 MB.
const MAX_BODY_BYTES: usize = 4 << 20;

/// Why a request has failed, without secrets.
#[derive(Clone, Debug, thiserror::Error)]
pub enum TransportError {
    #[error("HTTP {status}, {code}")]
    Refused { status: u16, code: String },
    #[error("{0}")]
    Other(String),
}

impl TransportError {
    pub fn of(error: &(dyn Error + 'static)) -> TransportError {
        let causes = || std::iter::successors(Some(error), |&error| error.source());
        let root = causes().last().unwrap_or(error);
        if let Some(failure) = root.downcast_ref::<TransportError>() {
            failure.clone()
        } else if causes().any(|cause| cause.is::<reqwest::Error>() || cause.is::<std::io::Error>()) {
            TransportError::Other(root.to_string())
        } else {
            TransportError::Other("no valid response".into())
        }
    }

    pub fn code(&self) -> &str {
        match self {
            TransportError::Refused { code, .. } => code,
            TransportError::Other(_) => "",
        }
    }
}

impl From<object_store::Error> for TransportError {
    fn from(error: object_store::Error) -> TransportError {
        TransportError::of(&error)
    }
}

/// Creates the clients for S3 and for the providers of credentials.
#[derive(Debug)]
pub struct Connector;

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        // reqwest uses the default of the process. This fails only if there is one already.
        let _ = ottla_tls::provider().install_default();
        Ok(HttpClient::new(GuardedClient(ReqwestConnector {}.connect(options)?)))
    }
}

#[derive(Debug)]
struct GuardedClient(HttpClient);

impl HttpService for GuardedClient {
    fn call<'a, 'b>(
        &'a self,
        request: HttpRequest,
    ) -> Pin<Box<dyn Future<Output = Result<HttpResponse, HttpError>> + Send + 'b>>
    where
        'a: 'b,
        Self: 'b,
    {
        Box::pin(async move {
            let limit = MAX_BODY_BYTES.saturating_add(range_length(&request).unwrap_or(0));
            let too_long = |error| HttpError::new_boxed(HttpErrorKind::Interrupted, error);
            let response = self.0.execute(request).await?;
            let response = response.map(|body| HttpResponseBody::new(Limited::new(body, limit).map_err(too_long)));
            if response.status().is_success() {
                Ok(response)
            } else {
                Err(refusal(response).await)
            }
        })
    }
}

fn range_length(request: &HttpRequest) -> Option<usize> {
    let range = request.headers().get("range")?.to_str().ok()?;
    let (first, last) = range.strip_prefix("bytes=")?.split_once('-')?;
    last.parse::<usize>().ok()?.checked_sub(first.parse().ok()?)
}

async fn refusal(response: HttpResponse) -> HttpError {
    let status = response.status().as_u16();
    let body = response.into_body().bytes().await.unwrap_or_default();
    let body = String::from_utf8_lossy(&body);
    let is_word = |code: &&str| code.len() < 40 && code.bytes().all(|byte| byte.is_ascii_alphanumeric());
    let code = elements(&body, "Code").find(is_word).unwrap_or("no error code").into();
    let kind = match status {
        // The library retries errors of this kind.
        408 | 429 | 500 | 502..=504 => HttpErrorKind::Request,
        _ => HttpErrorKind::Unknown,
    };
    HttpError::new(kind, TransportError::Refused { status, code })
}

/// The raw contents of the XML elements with this name.
pub fn elements<'a>(mut xml: &'a str, name: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let (open, close) = (format!("<{name}>"), format!("</{name}>"));
    std::iter::from_fn(move || {
        let (content, rest) = xml.split_once(&open)?.1.split_once(&close)?;
        xml = rest;
        Some(content)
    })
}
