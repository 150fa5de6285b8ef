//! The schema registry on real nodes. The rules of its API have tables in `crates/registry`, and
//! `compat/tests/test_schema_registry.py` runs Confluent's serializers.

mod cluster;
mod mirror;
mod recorded;
mod records;
mod security;
mod topic;

use crate::support::waiting::{eventually, wait_for_value};
use crate::support::{Broker, Start, http};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::TcpStream;

const ON: &str = "ottla.schema.registry.listeners=127.0.0.1:0\n";

/// A client of one registry.
#[derive(Clone)]
struct Rest {
    port: u16,
    headers: String,
}

fn start(start: Start) -> (Broker, Rest) {
    let broker = start.argument("--schema-registry=127.0.0.1:0").start();
    let rest = Rest::of(&broker);
    (broker, rest)
}

impl Rest {
    fn of(broker: &Broker) -> Rest {
        Rest::at(broker.registry_url.as_ref().unwrap())
    }

    fn at(url: &str) -> Rest {
        Rest {
            port: url.rsplit_once(':').unwrap().1.parse().unwrap(),
            headers: String::new(),
        }
    }

    fn with_header(&self, header: &str) -> Rest {
        Rest {
            port: self.port,
            headers: format!("{header}\r\n"),
        }
    }

    fn with_login(&self, login: &str) -> Rest {
        self.with_header(&format!("Authorization: Basic {}", STANDARD.encode(login)))
    }

    /// Sends a request such as `GET /subjects`. `None` if there is no complete response.
    fn send_on(&self, mut stream: impl Read + Write, request: &str, body: &Value) -> Option<(u16, Value)> {
        let body = if body.is_null() {
            String::new()
        } else {
            body.to_string()
        };
        stream
            .write_all(http::request(request, &self.headers, &body).as_bytes())
            .ok()?;
        let mut response = String::new();
        let _ = stream.read_to_string(&mut response);
        let (status, body) = http::parse(&response)?;
        Some((status, serde_json::from_str(&body).ok()?))
    }

    fn send(&self, request: &str, body: &Value) -> Option<(u16, Value)> {
        self.send_on(TcpStream::connect(("127.0.0.1", self.port)).ok()?, request, body)
    }

    /// The error code, or 200.
    #[track_caller]
    fn code(&self, request: &str, body: &Value) -> u64 {
        let (status, body) = self.send(request, body).unwrap();
        body["error_code"].as_u64().unwrap_or(status.into())
    }

    #[track_caller]
    fn call(&self, request: &str, body: &Value) -> Value {
        let (status, body) = self.send(request, body).unwrap();
        assert_eq!(status, 200, "{request}: {body}");
        body
    }

    #[track_caller]
    fn get(&self, path: &str) -> Value {
        self.call(&format!("GET {path}"), &Value::Null)
    }

    /// Returns the id.
    #[track_caller]
    fn register(&self, subject: &str, schema: &Value) -> i64 {
        self.call(&format!("POST /subjects/{subject}/versions"), schema)["id"]
            .as_i64()
            .unwrap()
    }
}

/// Avro records that differ in the name of their field, and are compatible with each other.
fn schema(field: &str) -> Value {
    json!({"schema": format!(r#"{{"type":"record","name":"R","fields":[{{"name":"{field}","type":"int","default":0}}]}}"#)})
}
