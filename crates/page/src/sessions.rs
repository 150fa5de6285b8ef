//! Users who have logged in on the page.
//!
//! The browser gets a random token and sends it in a header. A cookie would also go to all other servers on the same
//! host, and with requests that other web sites cause. The password stays in this process, because each request of the
//! page logs in to the brokers again. So a changed password ends the session at once.

use crate::http::Request;
use ottla_system as system;
use ottla_system::locks::Mutex;
use ottla_types::clock::Uptime;
use std::collections::HashMap;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// A session lasts for a working day.
const LIFETIME_MS: i64 = 8 * 3_600_000;
/// Maximum number of sessions of one user. Another login ends the oldest one.
const MAX_PER_USER: usize = 32;
/// Maximum number of logins that are checked at once. The listener delays each failure, so this limits how fast
/// passwords can be guessed, and guessers cannot occupy the whole HTTP server.
const MAX_LOGINS: usize = 4;
/// Failed logins from one address are logged once in this time. `MAX_LOGINS` limits how many addresses that can be.
const QUIET_MS: i64 = 60_000;

/// The user and the password from the login form.
pub struct Credentials {
    pub user: String,
    pub password: String,
}

/// All sessions on this node.
pub struct Sessions {
    /// The credentials and the end of each session, by token.
    open: Mutex<HashMap<String, (Arc<Credentials>, Uptime)>>,
    pub logins: Semaphore,
    /// When a failed login from each address was last logged.
    logged: Mutex<HashMap<IpAddr, Uptime>>,
}

impl Default for Sessions {
    fn default() -> Sessions {
        Sessions {
            open: Mutex::default(),
            logins: Semaphore::new(MAX_LOGINS),
            logged: Mutex::default(),
        }
    }
}

impl Sessions {
    /// Begins a session for credentials that a broker has accepted. Returns its token.
    pub fn begin(&self, credentials: Arc<Credentials>, now: Uptime) -> io::Result<String> {
        let mut random = [0; 32];
        system::fill_random(&mut random)?;
        let token: String = random.iter().map(|byte| format!("{byte:02x}")).collect();
        let mut open = self.open.lock();
        open.retain(|_, (_, until)| *until > now);
        let own = open.iter().filter(|(_, (other, _))| other.user == credentials.user);
        let own: Vec<_> = own.map(|(token, (_, until))| (*until, token.clone())).collect();
        if let Some((_, oldest)) = own.iter().min().filter(|_| own.len() >= MAX_PER_USER) {
            open.remove(oldest);
        }
        open.insert(token.clone(), (credentials, now + LIFETIME_MS));
        Ok(token)
    }

    pub fn find(&self, token: &str, now: Uptime) -> Option<Arc<Credentials>> {
        let open = self.open.lock();
        let (credentials, until) = open.get(token)?;
        (*until > now).then(|| credentials.clone())
    }

    /// Whether a failed login from this address should be logged.
    pub fn should_log(&self, address: IpAddr, now: Uptime) -> bool {
        let mut logged = self.logged.lock();
        logged.retain(|_, at| now - *at < QUIET_MS);
        let should_log = !logged.contains_key(&address);
        logged.entry(address).or_insert(now);
        should_log
    }

    /// Ends the session of this request, if it has one.
    pub fn end(&self, request: &Request) {
        if let Some(token) = &request.token {
            self.open.lock().remove(token);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log_in(sessions: &Sessions, user: &str, now: i64) -> String {
        let (user, password) = (user.to_owned(), String::new());
        let credentials = Arc::new(Credentials { user, password });
        sessions.begin(credentials, Uptime(now)).unwrap()
    }

    #[test]
    fn a_session_expires() {
        let sessions = Sessions::default();
        let token = log_in(&sessions, "alice", 0);
        assert!(sessions.find(&token, Uptime(LIFETIME_MS - 1)).is_some());
        assert!(sessions.find(&token, Uptime(LIFETIME_MS)).is_none());
    }

    #[test]
    fn many_logins_end_only_sessions_of_the_same_user() {
        let sessions = Sessions::default();
        let (of_bob, of_alice) = (log_in(&sessions, "bob", 0), log_in(&sessions, "alice", 1));
        for _ in 0..MAX_PER_USER {
            log_in(&sessions, "alice", 2);
        }
        assert!(sessions.find(&of_alice, Uptime(3)).is_none());
        assert!(sessions.find(&of_bob, Uptime(3)).is_some());
    }
}
