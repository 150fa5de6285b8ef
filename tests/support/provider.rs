//! A fake identity provider for OAUTHBEARER: it has keys, signs tokens, and serves both over HTTP.

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::{SystemTime, UNIX_EPOCH};

/// A signing key of the identity provider.
pub struct Key {
    id: &'static str,
    pair: EcdsaKeyPair,
}

fn encode(bytes: &[u8]) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

impl Key {
    pub fn new(id: &'static str) -> Key {
        let way = &ECDSA_P256_SHA256_FIXED_SIGNING;
        let random = SystemRandom::new();
        let made = EcdsaKeyPair::generate_pkcs8(way, &random).unwrap();
        let pair = EcdsaKeyPair::from_pkcs8(way, made.as_ref(), &random).unwrap();
        Key { id, pair }
    }

    pub fn published(&self) -> String {
        let point = self.pair.public_key().as_ref();
        let id = self.id;
        let x = encode(&point[1..33]);
        let y = encode(&point[33..]);
        format!(r#"{{"keys":[{{"kty":"EC","crv":"P-256","kid":"{id}","x":"{x}","y":"{y}"}}]}}"#)
    }

    /// Signs a token that expires after `seconds`.
    pub fn token(&self, user: &str, seconds: i64) -> String {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() as i64;
        let header = format!(r#"{{"alg":"ES256","kid":"{}"}}"#, self.id);
        let issued = now.min(now + seconds);
        let expires = now + seconds;
        let claims = format!(r#"{{"sub":"{user}","iat":{issued},"exp":{expires},"aud":"ottla"}}"#);
        let signed = format!("{}.{}", encode(header.as_bytes()), encode(claims.as_bytes()));
        let signature = self.pair.sign(&SystemRandom::new(), signed.as_bytes()).unwrap();
        format!("{signed}.{}", encode(signature.as_ref()))
    }
}

/// A received HTTP request.
pub struct ReceivedRequest {
    /// Method and path, like `GET /keys`.
    pub what: String,
    /// User and password from the `Authorization` header.
    pub login: Option<String>,
    pub form: String,
}

impl ReceivedRequest {
    fn read(stream: &TcpStream) -> Option<ReceivedRequest> {
        let mut stream = BufReader::new(stream);
        let mut head = Vec::new();
        loop {
            let mut line = String::new();
            stream.read_line(&mut line).ok()?;
            match line.trim_end() {
                "" => break,
                line => head.push(line.to_owned()),
            }
        }
        let field = |name: &str| {
            let fields = head.iter().filter_map(|line| line.split_once(": "));
            let mut named = fields.filter(|(known, _)| known.eq_ignore_ascii_case(name));
            named.next().map(|(_, value)| value.to_owned())
        };
        let mut form = vec![0; field("content-length").map_or(0, |length| length.parse().unwrap())];
        stream.read_exact(&mut form).ok()?;
        let login = field("authorization").and_then(|text| text.strip_prefix("Basic ").map(str::to_owned));
        Some(ReceivedRequest {
            what: head.first()?.rsplit_once(' ')?.0.to_owned(),
            login: login.map(|login| String::from_utf8(BASE64_STANDARD.decode(login).unwrap()).unwrap()),
            form: String::from_utf8(form).unwrap(),
        })
    }
}

/// Starts an HTTP server on a free local port. `answer` returns the status line and the body.
pub fn serve(answer: impl Fn(ReceivedRequest) -> (&'static str, String) + Send + 'static) -> u16 {
    serve_bytes(move |asked, mut stream| {
        let (status, text) = answer(asked);
        let length = text.len();
        let head = format!("HTTP/1.1 {status}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n");
        // The client may have disconnected.
        let _ = stream.write_all((head + &text).as_bytes());
    })
}

/// Like `serve`, but `answer` writes the raw response.
pub fn serve_bytes(answer: impl Fn(ReceivedRequest, TcpStream) + Send + 'static) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let stream = stream.unwrap();
            if let Some(asked) = ReceivedRequest::read(&stream) {
                answer(asked, stream);
            }
        }
    });
    port
}
