//! A connection to one broker, with the request versions that the broker supports.

use crate::client::diagnostics::{Step, watch};
use crate::client::settings::{ClientSettings, Login};
use crate::peers::connection::Connection;
use ottla_config::voters::Address;
use ottla_messages::api_versions_response::ApiVersion;
use ottla_messages::{Message, Request};
use ottla_types::protocol::any_request::{AnyAnswer, AnyRequest};
use std::io;
use std::time::Duration;

/// A client's connection after login and ApiVersions. After an error it must not be used again.
pub struct Link {
    pub connection: Connection,
    pub address: Address,
    /// The broker's ApiVersions response.
    serves: Vec<ApiVersion>,
    /// Maximum time without data after a request.
    timeout: Duration,
    /// For another login when the first one is about to expire (KIP-368).
    login: Option<Login>,
}

impl Link {
    /// Connects, logs in if that is configured, and asks for the supported versions.
    pub async fn open(address: &Address, settings: &ClientSettings) -> io::Result<Link> {
        let security = if settings.home.as_ref() == Some(address) {
            &settings.security.without_name_check()
        } else {
            &settings.security
        };
        let connecting = Connection::open(address, security, &settings.client_id, settings.connect_timeout);
        let mut connection = watch(Step::Connect, address, settings, connecting).await?;
        connection.max_response_bytes = settings.max_response_bytes;
        let greeting = async {
            if let Some(login) = &settings.login {
                login
                    .prove(&mut connection, &address.host, settings.connect_timeout)
                    .await?;
            }
            connection.versions(settings.request_timeout).await
        };
        let serves = watch(Step::Greet, address, settings, greeting).await?.api_keys;
        Ok(Link {
            connection,
            address: address.clone(),
            serves,
            timeout: settings.request_timeout,
            login: settings.login.clone(),
        })
    }

    /// The highest version of a request that both sides support.
    pub fn version<Q: Message>(&self) -> Option<i16> {
        self.common(Q::KEY, (Q::FIRST_VERSION, Q::LAST_VERSION))
    }

    fn common(&self, key: i16, (oldest, newest): (i16, i16)) -> Option<i16> {
        let served = self.serves.iter().find(|api| api.api_key == key)?;
        let newest = newest.min(served.max_version);
        (oldest.max(served.min_version) <= newest).then_some(newest)
    }

    /// Sends a request. Returns `None` if the broker does not support it.
    pub async fn ask<Q: Request>(&mut self, request: &Q) -> Option<io::Result<Q::Answer>> {
        let answer = self.ask_up_to(Q::LAST_VERSION, request).await?;
        Some(answer.and_then(|answer| answer.read().map_err(io::Error::other)))
    }

    /// Like `ask`, but uses no version above `last`, and leaves the response undecoded.
    pub async fn ask_up_to(&mut self, last: i16, request: &dyn AnyRequest) -> Option<io::Result<AnyAnswer>> {
        let version = self.common(request.key(), (request.versions().0, last))?;
        if let Some(login) = self.login.as_ref().filter(|_| self.connection.is_stale())
            && let Err(error) = Box::pin(login.prove(&mut self.connection, &self.address.host, self.timeout)).await
        {
            return Some(Err(error));
        }
        Some(self.connection.ask(request, version, self.timeout).await)
    }
}
