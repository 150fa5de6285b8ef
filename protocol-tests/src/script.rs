//! Runs test scripts: text files with one exchange per line, sent in order to one server.
//!
//! ```text
//!     connect                                  opens a new connection
//!     as USER USER …                           sends each further request once as each of these users (PLAIN login)
//!     NAME VERSIONS JSON                       a request in each of these versions (`3`, `0-13`)
//!     silent NAME VERSIONS JSON                a request without a response
//!     fixed TICKET NAME VERSIONS JSON          a request whose response Kafka has changed since, with this bug fix
//!     raw HEX                                  sends these bytes, then reads any response
//!     save VARIABLE = PATH                     saves a part of the latest response (`topics.0.topic_id`)
//!     until PATH = JSON                        repeats the latest request until the response has this value
//! ```
//! Lines that begin with a space continue the line before. `$v` is the version, and `$VARIABLE` a saved value.

use crate::codec;
use crate::connection::{Answer, Connection};
use crate::declarations::Declarations;
use crate::normal::{normal, without_additions};
use serde_json::{Value, json};
use std::collections::HashMap;
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(20);

/// Separates the title of an exchange from the ticket of the Kafka bug fix that changed its response.
pub const FIXED_BY: &str = ", fixed by ";

/// Values saved by `save`. Later scripts can use them, too.
pub type Saved = HashMap<String, Value>;

/// Gets the API key, the version and the body of each response.
pub type OnResponse<'a> = &'a mut dyn FnMut(i16, i16, &[u8]);

struct Runner<'a> {
    declarations: &'a Declarations,
    address: &'a str,
    connection: Connection,
    /// Users that send each request, with their connections. Empty if requests are sent without a login.
    users: Vec<(String, Connection)>,
    saved: &'a mut Saved,
    on_response: OnResponse<'a>,
    latest: Option<(String, i16, String)>,
    answer: Value,
    /// The ticket that the current line names with `fixed`.
    ticket: Option<String>,
    exchanges: usize,
    transcript: String,
    /// Where the latest response begins in `transcript`.
    said_from: usize,
}

/// Runs a script. Returns the normalized transcript and the number of exchanges.
pub fn run(
    declarations: &Declarations,
    address: &str,
    script: &str,
    saved: &mut Saved,
    on_response: OnResponse<'_>,
) -> (String, usize) {
    let connection = Connection::open(address).unwrap();
    let mut runner = Runner {
        declarations,
        address,
        connection,
        users: Vec::new(),
        saved,
        on_response,
        latest: None,
        answer: Value::Null,
        ticket: None,
        exchanges: 0,
        transcript: String::new(),
        said_from: 0,
    };
    for line in lines(script) {
        runner.line(&line);
    }
    (runner.transcript, runner.exchanges)
}

fn lines(script: &str) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for row in script
        .lines()
        .filter(|row| !row.trim().is_empty() && !row.starts_with('#'))
    {
        match lines.last_mut() {
            Some(last) if row.starts_with(' ') => {
                last.push(' ');
                last.push_str(row.trim());
            }
            _ => lines.push(row.trim().into()),
        }
    }
    lines
}

impl Runner<'_> {
    fn line(&mut self, line: &str) {
        let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
        match word {
            "as" => {
                let user = |name: &str| (name.to_owned(), self.log_in(name));
                self.users = rest.split_whitespace().map(user).collect();
            }
            "connect" => self.connection = Connection::open(self.address).unwrap(),
            "raw" => self.raw(rest),
            "save" => {
                let (name, path) = rest.split_once(" = ").unwrap();
                self.saved.insert(name.into(), at(&self.answer, path).clone());
            }
            "until" => self.until(rest),
            "fixed" => {
                let (ticket, request) = rest.split_once(' ').unwrap();
                self.ticket = Some(ticket.into());
                self.request(request, true);
                self.ticket = None;
            }
            "silent" => self.request(rest, false),
            _ => self.request(line, true),
        }
    }

    fn request(&mut self, line: &str, answered: bool) {
        let mut words = line.splitn(3, ' ');
        let (name, versions) = (words.next().unwrap(), words.next().unwrap());
        let json = words.next().unwrap_or("{}");
        let (first, last) = versions.split_once('-').unwrap_or((versions, versions));
        for version in first.parse::<i16>().unwrap()..=last.parse().unwrap() {
            self.latest = Some((name.into(), version, json.into()));
            if self.users.is_empty() {
                self.exchange(&format!("{name} {version}"), answered);
            }
            for place in 0..self.users.len() {
                std::mem::swap(&mut self.connection, &mut self.users[place].1);
                let title = format!("{name} {version} as {}", self.users[place].0);
                self.exchange(&title, answered);
                std::mem::swap(&mut self.connection, &mut self.users[place].1);
            }
        }
    }

    fn exchange(&mut self, title: &str, answered: bool) {
        let name = title.split(' ').next().unwrap();
        let answer = self.ask(answered);
        self.exchanges += 1;
        let told = match &answer {
            Some(answer) => normal(name, answer, self.saved).to_string(),
            None => "closed".into(),
        };
        self.transcript += &match &self.ticket {
            Some(ticket) => format!("{title}{FIXED_BY}{ticket}\n{told}\n\n"),
            None => format!("{title}\n{told}\n\n"),
        };
        self.said_from = self.transcript.len() - told.len() - 2;
        match (answer, title.split_once(" as ")) {
            (Some(answer), _) => self.answer = answer,
            (None, Some((_, user))) => self.connection = self.log_in(user),
            (None, None) => self.connection = Connection::open(self.address).unwrap(),
        }
    }

    /// Connects and logs in. The password is the user name followed by `-secret`.
    fn log_in(&self, user: &str) -> Connection {
        let mut connection = Connection::open(self.address).unwrap();
        let token = codec::to_hex(format!("\0{user}\0{user}-secret").as_bytes());
        for (name, version, value) in [
            ("SaslHandshake", 1, json!({ "mechanism": "PLAIN" })),
            ("SaslAuthenticate", 2, json!({ "auth_bytes": token })),
        ] {
            let request = self.declarations.get(&format!("{name}Request"));
            let body = codec::encode(request, version, &value);
            let Answer::Body(answer) = connection.ask(request, version, &body, true).unwrap() else {
                panic!("{user} is not let in");
            };
            let response = self.declarations.get(&format!("{name}Response"));
            let answer = codec::decode(response, version, &answer).unwrap();
            assert_eq!(answer["error_code"], 0, "{user}: {answer}");
        }
        connection
    }

    /// Sends the latest request. Returns `None` if the server closes the connection.
    fn ask(&mut self, answered: bool) -> Option<Value> {
        let (name, version, json) = self.latest.clone().unwrap();
        let mut json = json.replace("$v", &version.to_string());
        for (variable, value) in &*self.saved {
            json = json.replace(&format!("\"${variable}\""), &value.to_string());
        }
        let value: Value =
            serde_json::from_str(&json).unwrap_or_else(|error| panic!("{name} {version}: {error}: {json}"));
        let request = self.declarations.get(&format!("{name}Request"));
        let body = codec::encode(request, version, &value);
        let answer = self.connection.ask(request, version, &body, answered);
        match answer.unwrap_or_else(|error| panic!("{name} {version}: no answer: {error}")) {
            Answer::Closed => None,
            Answer::Body(_) if !answered => Some(Value::String("no answer".into())),
            Answer::Body(body) => {
                // The response to an unsupported version of ApiVersions is in version 0.
                let answered_in = if name == "ApiVersions" && version > 5 {
                    0
                } else {
                    version
                };
                let response = self.declarations.get(&format!("{name}Response"));
                (self.on_response)(request.key, answered_in, &body);
                let decoded = codec::decode(response, answered_in, &body);
                let mut answer = decoded.unwrap_or_else(|error| Value::String(format!("cannot be decoded: {error}")));
                without_additions(&name, version, &mut answer);
                Some(answer)
            }
        }
    }

    fn raw(&mut self, hex: &str) {
        self.exchanges += 1;
        self.connection.send_raw(&codec::hex(&hex.replace(' ', ""))).unwrap();
        let told = match self
            .connection
            .receive()
            .unwrap_or_else(|error| panic!("raw {hex}: {error}"))
        {
            // The response to an unknown version of ApiVersions names the last one: 5 in Kafka 4.4, and 4 in 4.3.1.
            Answer::Body(body) => codec::to_hex(&body).replace("002300000001001200000005", "002300000001001200000004"),
            Answer::Closed => {
                self.connection = Connection::open(self.address).unwrap();
                "closed".into()
            }
        };
        self.transcript += &format!("raw {hex}\n{told}\n\n");
    }

    fn until(&mut self, condition: &str) {
        let (path, expected) = condition.split_once(" = ").unwrap();
        let expected: Value = serde_json::from_str(expected).unwrap();
        // Removes the first response from the transcript, because it depends on the server's progress.
        self.transcript.truncate(self.said_from);
        self.transcript += "asked until it was so\n\n";
        let began = Instant::now();
        while at(&self.answer, path) != &expected {
            assert!(
                began.elapsed() < TIMEOUT,
                "waited in vain for {condition}: {}",
                self.answer
            );
            if let Some((_, connection)) = self.users.first_mut() {
                std::mem::swap(&mut self.connection, connection);
            }
            self.answer = self.ask(true).unwrap_or(Value::Null);
            if let Some((_, connection)) = self.users.first_mut() {
                std::mem::swap(&mut self.connection, connection);
            }
        }
    }
}

fn at<'a>(value: &'a Value, path: &str) -> &'a Value {
    path.split('.').fold(value, |value, step| match step.parse::<usize>() {
        Ok(index) => &value[index],
        Err(_) => &value[step],
    })
}
