//! One client connection: reads requests in order, and responds to each one before it handles the next.
//!
//! Kafka mutes a connection while it handles a request, and clients rely on that to read their own writes. There is one
//! exception: while a Produce request waits for followers, the next Produce request is appended. Responses keep the
//! order of the requests even then (`pending_responses.rs`). Small responses to requests that arrived together are sent
//! together, unless one of them has to wait for something.

use crate::api;
use crate::net::budget::{Budget, DefaultBudgets, RequestKind, Share};
use crate::net::buffers::{Buffers, SMALL};
use crate::net::connection_limits::{Admission, Quotas};
use crate::net::disconnect::Departure;
use crate::net::pending_responses::PendingResponses;
use crate::net::responses::Responses;
use crate::net::{note_closed, overflow, send};
use crate::services::Services;
use crate::session::access::Access;
use crate::session::authentication::{Authentication, LoginStep, Session};
use crate::session::clients::{ClientName, event};
use crate::session::memory::LARGE_FRAME;
use crate::session::outcome::Outcome;
use crate::session::peer::Peer;
use crate::session::request_times::Timing;
use crate::session::stale_requests::StaleRisk;
use crate::session::{authentication, logins};
use bytes::{Bytes, BytesMut};
use ottla_messages::writer::Part;
use ottla_system::standard_error::caused_by;
use ottla_system::{Instant, Turns, has_peer_closed};
use ottla_tls::Stream;
use ottla_types::clock::milliseconds;
use ottla_types::protocol::client_event::ClientEventKind;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;
use tokio::time::{sleep, timeout, timeout_at};
use tracing::{debug, info, warn};

/// The buffer of a large frame grows as bytes arrive, in steps of at least this size. So a client cannot make the
/// broker allocate memory by just claiming a large frame.
const GROWTH: usize = 1 << 20;

/// Limits for each connection of a listener.
#[derive(Clone, Copy)]
pub struct Limits {
    /// `socket.request.max.bytes`.
    pub largest_frame: usize,
    /// Largest frame accepted before the client has authenticated.
    pub largest_before: usize,
    /// Delay after a failed login.
    pub penalty: Duration,
    /// `connections.max.idle.ms`. It also limits how long one request may wait.
    pub idle: Duration,
}

/// An accepted connection, after the TLS handshake if there is one.
pub struct Connection {
    /// Shared only to let the threads for large requests see whether the client has left.
    pub stream: Arc<Stream>,
    pub peer: Arc<Peer>,
    pub services: Arc<Services>,
    pub buffers: Arc<Buffers>,
    /// The memory limit for requests, `queued.max.request.bytes`; `None` if it is not set.
    pub budget: Option<Budget>,
    pub default_budgets: Option<Arc<DefaultBudgets>>,
    pub limits: Limits,
    /// Counts this connection towards the connection limits, and tells when it has to make room for another one.
    pub place: Admission,
    /// Whether the client has to authenticate with SASL.
    pub authenticates: bool,
    /// Lets other clients run while this one sends without pause.
    pub turns: Arc<Turns>,
}

/// How long a request may run without its client if it is huge, or does harm if it is late.
const UNATTENDED: Duration = Duration::from_secs(2);

/// Time limit for the whole login exchange.
const LOGIN: Duration = Duration::from_secs(60);

/// How long a client that sends without pause is served before other clients on its thread get their turn. A new client
/// has to wait for a few turns of each busy client, which takes some ten milliseconds with 64 of them.
const TURN: Duration = Duration::from_micros(200);

/// The same if no other client was waiting after the previous turn. Giving way costs CPU time even then.
const TURN_ALONE: Duration = Duration::from_millis(4);

/// Received bytes that are not processed yet.
#[derive(Default)]
struct Incoming {
    /// `None` before the first read.
    buffer: Option<BytesMut>,
    /// Since when this client has kept its thread busy without a pause; `None` before its second request.
    busy_since: Option<Instant>,
    /// Whether it got its thread back at once after its previous turn.
    is_alone: bool,
    /// Whether the connection had to wait for its latest request.
    has_waited: bool,
    /// Whether the client has yet to log in.
    is_stranger: bool,
}

impl Incoming {
    /// Makes a frame that was read the next one again.
    fn put_back(&mut self, frame: Bytes) {
        let mut buffer = BytesMut::with_capacity(SMALL);
        buffer.extend_from_slice(&(frame.len() as u32).to_be_bytes());
        buffer.extend_from_slice(&frame);
        buffer.extend_from_slice(self.buffer.as_deref().unwrap_or_default());
        self.buffer = Some(buffer);
    }

    /// Lets other clients run once this one has used up its turn. The runtime does not do that by itself, because
    /// reading bytes that have arrived never waits.
    async fn yield_turn(&mut self, turns: &Turns) {
        let turn = if self.is_alone { TURN_ALONE } else { TURN };
        match self.busy_since {
            None => self.busy_since = Some(Instant::now()),
            Some(since) if since.elapsed() >= turn => {
                let paused = Instant::now();
                turns.yield_turn().await;
                (self.busy_since, self.is_alone) = (None, paused.elapsed() < TURN);
            }
            Some(_) => {}
        }
    }
}

/// Why a connection is closed from this side.
enum CloseReason {
    Io(io::Error),
    /// Size of a frame, and the largest size that is allowed.
    BadSize(i32, usize),
    /// The client sent nothing for too long, did not finish its login in time, or its request waited for too long.
    Idle,
    /// See `Share::overdue`.
    Unfinished,
}

impl From<io::Error> for CloseReason {
    fn from(error: io::Error) -> CloseReason {
        CloseReason::Io(error)
    }
}

impl Connection {
    /// Serves until either side closes.
    pub async fn serve(mut self, quotas: &Arc<Quotas>) {
        let mut incoming = Incoming::default();
        let mut session = None;
        if self.authenticates {
            incoming.is_stranger = true;
            let entering = tokio::select! {
                entering = self.authenticate(None, None, &mut incoming) => entering,
                () = self.place.taken_back() => return,
            };
            match entering {
                Ok(None) => return,
                Ok(Some(entered)) => {
                    self.peer = entered.peer.clone();
                    incoming.is_stranger = false;
                    session = Some(entered);
                }
                Err(failure) => return self.log_close(Err(failure)),
            }
        }
        if let Admission::Over(_) = self.place
            && let Err(failure) = Box::pin(self.leave_overflow(&mut incoming, quotas)).await
        {
            return self.log_close(Err(failure));
        }
        let served = tokio::select! {
            served = self.serve_frames(incoming, session) => served,
            () = self.place.taken_back() => return,
        };
        self.log_close(served);
    }

    /// Waits for a slot within the connection limits, unless the first request shows that the client is a broker.
    async fn leave_overflow(&mut self, incoming: &mut Incoming, quotas: &Arc<Quotas>) -> Result<(), CloseReason> {
        let Admission::Over(slot) = &self.place else {
            return Ok(());
        };
        let no_room = || CloseReason::Io(io::Error::other("there are too many connections"));
        let waiting = async {
            let frame = self.next_frame(incoming, self.limits.largest_frame).await?;
            let frame = frame.ok_or(CloseReason::Io(io::ErrorKind::UnexpectedEof.into()))?;
            let is_broker = overflow::claims_to_be_broker(&frame) && self.may_be_broker();
            incoming.put_back(frame);
            slot.keep_for((!is_broker).then_some(Duration::ZERO));
            if is_broker {
                return Ok(None);
            }
            let placing = quotas.place(&self.peer.listener, self.peer.address.ip());
            self.with_timeout(placing).await?.map(Some).ok_or_else(no_room)
        };
        let within = tokio::select! {
            within = waiting => within?,
            () = slot.taken_back() => return Err(no_room()),
        };
        if let Some(within) = within {
            self.place = Admission::Within(within);
        }
        Ok(())
    }

    fn may_be_broker(&self) -> bool {
        let authorizer = self.services.security.authorizer.as_ref();
        let image = self.services.metadata.image();
        authorizer.is_none_or(|authorizer| Access::of(authorizer, image, &self.peer, "").may_act_as_broker())
    }

    /// Logs why the connection was closed.
    fn log_close(&self, served: Result<(), CloseReason>) {
        match served {
            Ok(()) => {}
            // Clients may disconnect at any time, so this is not worth a warning.
            Err(CloseReason::Io(error)) => debug!(peer = %self.peer.address, "the connection ended: {error}"),
            Err(CloseReason::BadSize(size, max)) => {
                let reason = if is_tls(size) {
                    "the client uses TLS, but this listener does not".to_owned()
                } else {
                    format!("a request of {size} bytes; the allowed size is 0 to {max}")
                };
                caused_by(
                    self.peer.address.ip(),
                    || warn!(peer = %self.peer.address, "closing: {reason}"),
                );
                note_closed(&self.services, &self.peer, ClientEventKind::Disconnected, &reason);
            }
            Err(CloseReason::Unfinished) => caused_by(self.peer.address.ip(), || {
                warn!(peer = %self.peer.address,
                    "closing: its request is incomplete, and other connections are waiting for that memory");
            }),
            Err(CloseReason::Idle) => debug!(peer = %self.peer.address, "closing: idle for too long"),
        }
    }

    /// Authenticates the client. Returns `None` if the connection has to be closed. `first` is a request that was read
    /// already, and `before` is the current session if the client authenticates again.
    async fn authenticate(
        &self,
        mut first: Option<Bytes>,
        before: Option<Session>,
        incoming: &mut Incoming,
    ) -> Result<Option<Session>, CloseReason> {
        let (success, failure) = if before.is_some() {
            (logins::Outcome::SuccessfulAgain, logins::Outcome::FailedAgain)
        } else {
            (logins::Outcome::Successful, logins::Outcome::Failed)
        };
        let time_limit = match before {
            Some(_) => LOGIN,
            None => self.place.timeout(LOGIN),
        };
        let deadline = Instant::now() + time_limit;
        let (users, process) = (&self.services.security.users, &self.services.process);
        let mut authentication = Authentication::new(users, &process.audit_log, process.fresh_id, &self.peer, before);
        loop {
            let next = async {
                match first.take() {
                    Some(frame) => Ok(Some(frame)),
                    None => self.next_frame(incoming, self.limits.largest_before).await,
                }
            };
            let next = timeout_at(deadline, next).await;
            // The deadline is also checked here, because `timeout_at` never expires for a client that sends without
            // pause.
            if Instant::now() >= deadline {
                return Err(CloseReason::Idle);
            }
            let Some(frame) = next.map_err(|_| CloseReason::Idle)?? else {
                return Ok(None);
            };
            let dispatch = |frame| api::answer(&self.services, &self.peer, frame, None);
            match authentication.handle_frame(frame, dispatch).await {
                LoginStep::Answer(parts) => self.send_until(deadline, parts).await?,
                LoginStep::Enters(parts, session) => {
                    let address = self.peer.address.ip();
                    let now = self.services.process.clock.uptime();
                    let delay = self
                        .services
                        .security
                        .logins
                        .correct(address, &authentication.claimed, now);
                    if !delay.is_zero() {
                        sleep(delay).await;
                    }
                    self.count(success);
                    let name = ClientName::of(&session.peer, authentication.client_id.as_deref());
                    self.peer.activity.identify(name, |_| {});
                    self.send_until(deadline, parts).await?;
                    return Ok(Some(session));
                }
                LoginStep::Leaves(reason) => {
                    info!(peer = %self.peer.address, "closing during authentication: {reason}");
                    return Ok(None);
                }
                LoginStep::Refused(parts, reason) => {
                    self.log_refusal(&authentication, &reason);
                    self.count(failure);
                    let address = self.peer.address.ip();
                    let now = self.services.process.clock.uptime();
                    let penalty_ms = self.limits.penalty.as_millis() as i64;
                    let logins = &self.services.security.logins;
                    sleep(logins.wrong(address, &authentication.claimed, penalty_ms, now)).await;
                    self.send_until(deadline, parts).await?;
                    return Ok(None);
                }
            }
        }
    }

    fn log_refusal(&self, login: &Authentication<'_>, reason: &str) {
        let (peer, listener) = (self.peer.address, &self.peer.listener);
        let user = Some(login.claimed.as_str()).filter(|user| !user.is_empty());
        let client_id = login.client_id.as_deref();
        let name = ClientName::new(&login.claimed, peer.ip(), client_id);
        let failure = event(ClientEventKind::AuthenticationFailed, reason);
        self.services
            .request_log
            .clients
            .note_event(name, failure, Instant::now());
        let warnings = &self.services.process.warnings;
        if warnings.admit(Instant::now(), peer.ip(), (reason, user)) {
            warn!(%peer, %listener, user, client_id, "Failed authentication ({reason})")
        } else {
            debug!(%peer, %listener, user, client_id, "Failed authentication ({reason})")
        }
    }

    fn count(&self, outcome: logins::Outcome) {
        self.services.security.logins.count(&self.peer.listener, outcome);
    }

    /// The main loop: reads a request, handles it, and sends or queues its response. `session` is `None` on a listener
    /// without SASL.
    async fn serve_frames(&self, mut incoming: Incoming, mut session: Option<Session>) -> Result<(), CloseReason> {
        // `unsent` has finished responses that wait to share a write with the next one. `later` has responses that wait
        // for followers, and those behind them.
        let (mut unsent, mut later) = (Responses::default(), PendingResponses::default());
        let (mut peer, clock) = (self.peer.clone(), &*self.services.process.clock);
        let mut departure = Departure::new(clock);
        loop {
            // With `queued.max.request.bytes`, pending responses are sent before more requests are read. Otherwise
            // requests that wait for followers could use up that memory, and the fetches of these followers could not
            // be read. Nor does a request take its memory while it would have to wait for room in `later`.
            while !later.is_empty() && (self.budget.is_some() || later.is_full()) {
                self.send_next(&mut later).await?;
            }
            let next = self
                .send_pending_during(&mut later, self.next_frame(&mut incoming, self.limits.largest_frame))
                .await?;
            // A Produce request may be handled while earlier ones wait for followers. Other requests might read what
            // was written, so they wait until all pending responses are sent. The same holds when the client has closed
            // its side, because it may still read the responses.
            let arrived = next.as_ref().ok().and_then(Option::as_deref);
            let goes_on = arrived.is_some_and(api::is_produce);
            let mut timing = self.start_timing(arrived);
            if incoming.has_waited {
                departure.note_arrival();
            }
            while !later.is_empty() && !goes_on {
                self.send_next(&mut later).await?;
            }
            let Some(frame) = next? else { return Ok(()) };
            departure.risk = StaleRisk::of(&frame);
            if departure.is_abandoned(self.stream.socket(), clock) {
                return Ok(self.send(&mut unsent).await?);
            }
            self.count_request(&frame);
            if let Some(held) = &session {
                // Re-authentication (KIP-368): the client begins a new login on the open connection before its session
                // expires.
                if authentication::is_handshake(&frame) && held.may_begin_again() {
                    self.send(&mut unsent).await?;
                    session = self.authenticate(Some(frame), session, &mut incoming).await?;
                    // The principal has the same name, but the client may have used other credentials, such as a
                    // delegation token.
                    match &session {
                        Some(again) => peer = again.peer.clone(),
                        None => return Ok(()),
                    }
                    continue;
                }
                if held.is_over() {
                    self.count(logins::Outcome::Expired);
                    self.send(&mut unsent).await?;
                    info!(peer = %self.peer.address, "closing: the client has not re-authenticated in time");
                    return Ok(());
                }
            }
            let answering = self.answer(&peer, frame, departure, &mut unsent, &mut timing);
            match self.send_pending_during(&mut later, answering).await?? {
                Outcome::Answer(parts) if later.is_empty() => unsent.add(parts, timing),
                Outcome::Answer(parts) => later.add_ready(parts, timing),
                Outcome::Later(rest) => later.add(rest, timing),
                Outcome::Silence => self.record_unanswered(timing),
                Outcome::Close(reason) => {
                    self.send(&mut unsent).await?;
                    self.send_all(&mut later).await?;
                    caused_by(peer.address.ip(), || info!(peer = %peer.address, "closing: {reason}"));
                    return Ok(());
                }
            }
            // The client has exceeded a quota. It gets its response first, and is then not read for the throttle time
            // (KIP-219).
            if peer.muted_ms() > 0 {
                self.send(&mut unsent).await?;
                // The pending responses also contain the throttle time, so they are sent before the connection is
                // muted.
                self.send_all(&mut later).await?;
                self.with_timeout(sleep(peer.silence())).await?;
            }
            departure.note_presence(self.stream.socket(), clock);
            // The response may wait and be sent together with the next one, unless requests of other clients could
            // delay the next one. If the client is gone, a failed write ends its requests, as in Kafka.
            let free = self.budget.is_none() && later.is_empty();
            let may_wait = free && send::is_small(&unsent.parts) && self.has_frame(incoming.buffer.as_ref());
            if (!may_wait || self.has_client_left()) && !unsent.is_empty() {
                self.send(&mut unsent).await?;
            }
        }
    }

    fn count_request(&self, frame: &[u8]) {
        let now = Instant::now();
        self.place.used(now);
        self.peer.activity.note_request(4 + frame.len(), now);
    }

    /// Closes an idle connection after `connections.max.idle.ms`, as Kafka does, even if the client asked for a longer
    /// wait: it may be gone, and would keep its connection slot.
    async fn with_timeout<T>(&self, waiting: impl Future<Output = T>) -> Result<T, CloseReason> {
        let mut waiting = pin!(waiting);
        tokio::select! {
            biased;
            done = &mut waiting => return Ok(done),
            // Most futures are ready at once and need no timer.
            () = std::future::ready(()) => {}
        }
        timeout(self.limits.idle, waiting).await.map_err(|_| CloseReason::Idle)
    }

    /// Starts to measure a request, if this node reports request times.
    fn start_timing(&self, frame: Option<&[u8]>) -> Option<Timing> {
        self.services.process.request_times.as_ref()?;
        Timing::start(frame?)
    }

    /// Records the times of a request that gets no response.
    fn record_unanswered(&self, timing: Option<Timing>) {
        if let (Some(times), Some(timing)) = (&self.services.process.request_times, timing) {
            let now = Instant::now();
            times.record(&timing, now, now);
        }
    }

    /// Sends responses, and records the times of their requests. Fails if the client reads nothing for
    /// `connections.max.idle.ms`.
    async fn send(&self, responses: &mut Responses) -> io::Result<()> {
        let times = self.services.process.request_times.as_ref();
        let measuring = times.map(|times| (times, Instant::now()));
        self.write(std::mem::take(&mut responses.parts)).await?;
        if let Some((times, sending)) = measuring {
            let sent = Instant::now();
            for timing in responses.timings.drain(..) {
                times.record(&timing, sending, sent);
            }
        }
        Ok(())
    }

    fn write(&self, parts: Vec<Part>) -> impl Future<Output = io::Result<()>> {
        self.peer.activity.note_response(parts.iter().map(Part::size).sum());
        let unread = &self.services.process.unread;
        send::send(&self.stream, parts, self.limits.idle, unread, self.peer.read_priority())
    }

    /// Waits for the oldest pending response and sends it, together with those that are ready behind it.
    async fn send_next(&self, later: &mut PendingResponses) -> Result<(), CloseReason> {
        self.with_timeout(later.next()).await?;
        Ok(self.send(&mut later.leaving).await?)
    }

    /// Waits for all pending responses and sends them.
    async fn send_all(&self, later: &mut PendingResponses) -> Result<(), CloseReason> {
        while !later.is_empty() {
            self.send_next(later).await?;
        }
        Ok(())
    }

    /// Sends to a client that may not have authenticated. Such a client might never read the response, so there is a
    /// deadline. Bytes that are already in the socket buffer are sent even after the deadline.
    async fn send_until(&self, deadline: Instant, parts: Vec<Part>) -> Result<(), CloseReason> {
        let sent = timeout_at(deadline, self.write(parts)).await;
        Ok(sent.map_err(|_| CloseReason::Idle)??)
    }

    /// Runs `doing`, and sends pending responses as soon as they are ready.
    async fn send_pending_during<T>(
        &self,
        later: &mut PendingResponses,
        doing: impl Future<Output = T>,
    ) -> io::Result<T> {
        if later.is_empty() {
            return Ok(doing.await);
        }
        let mut doing = pin!(doing);
        loop {
            tokio::select! {
                biased;
                () = later.next() => {}
                done = &mut doing => return Ok(done),
            }
            if let Some(done) = self.send_during(&mut later.leaving, doing.as_mut()).await? {
                return Ok(done);
            }
        }
    }

    /// Sends responses while `doing` continues, and returns the result of `doing` if it finishes first. `doing` is not
    /// paused while the client reads slowly, because it may hold a permit that other requests wait for.
    async fn send_during<T>(
        &self,
        responses: &mut Responses,
        mut doing: Pin<&mut impl Future<Output = T>>,
    ) -> io::Result<Option<T>> {
        let mut sending = pin!(self.send(responses));
        tokio::select! {
            biased;
            sent = &mut sending => sent.map(|()| None),
            done = &mut doing => sending.await.map(|()| Some(done)),
        }
    }

    /// Handles a request. If it is not done once all other ready tasks of this thread had their turn, the unsent
    /// responses to earlier requests are sent first.
    async fn answer(
        &self,
        peer: &Arc<Peer>,
        frame: Bytes,
        departure: Departure,
        unsent: &mut Responses,
        timing: &mut Option<Timing>,
    ) -> Result<Outcome, CloseReason> {
        if api::may_answer_much(&frame) {
            self.services.process.unread.answers.has_room().await;
        }
        let risk = departure.risk;
        let needs_client = risk == Some(StaleRisk::UsesUpDelivery);
        let ends_unattended = risk == Some(StaleRisk::UndoesLaterChange) || api::holds_much_memory(&frame);
        let mut leaving = ends_unattended.then(|| Box::pin(self.client_leaves()));
        let may_be_overtaken = risk.is_some() && frame.len() > LARGE_FRAME;
        let is_abandoned = may_be_overtaken.then(|| self.departure_check(departure));
        let mut handler = pin!(api::answer(&self.services, peer, frame, is_abandoned));
        let measured = poll_fn(|task| {
            let has_left = leaving
                .as_mut()
                .is_some_and(|leaving| leaving.as_mut().poll(task).is_ready());
            if has_left || (needs_client && self.has_client_left()) {
                return Poll::Ready(Outcome::abandoned());
            }
            let outcome = ready!(Timing::poll(timing, handler.as_mut(), task));
            if let Some(timing) = timing {
                timing.set_throttled(milliseconds(peer.muted_ms()));
                if peer.was_follower_fetch() {
                    timing.mark_as_follower_fetch();
                }
            }
            Poll::Ready(outcome)
        });
        let mut answering = pin!(self.with_timeout(measured));
        if !unsent.is_empty() {
            tokio::select! {
                biased;
                outcome = &mut answering => return outcome,
                () = tokio::task::yield_now() => {}
            }
            if let Some(outcome) = self.send_during(unsent, answering.as_mut()).await? {
                return outcome;
            }
        }
        answering.await
    }

    /// Lets the threads for large requests check whether the client has left. That does not keep the connection open.
    fn departure_check(&self, departure: Departure) -> api::IsAbandoned {
        let stream = Arc::downgrade(&self.stream);
        let clock = self.services.process.clock.clone();
        Box::new(move || {
            let stream = stream.upgrade();
            stream.is_none_or(|stream| departure.is_abandoned_in_queue(stream.socket(), &*clock))
        })
    }

    fn has_client_left(&self) -> bool {
        has_peer_closed(self.stream.socket())
    }

    /// Resolves once the client has closed the connection. A client that does not wait for its response still gets its
    /// request carried out, unless that is delayed.
    async fn client_leaves(&self) {
        sleep(UNATTENDED).await;
        while !self.has_client_left() {
            sleep(UNATTENDED / 10).await;
        }
    }

    /// Whether the next request has arrived completely, so that it can be handled without waiting for the client.
    fn has_frame(&self, buffer: Option<&BytesMut>) -> bool {
        buffer.is_some_and(|buffer| match frame_size(buffer, self.limits.largest_frame) {
            Ok(Some(size)) => buffer.len() >= 4 + size,
            Ok(None) | Err(_) => false,
        })
    }

    /// The next request without its length prefix, or `None` if the client has closed the connection.
    async fn next_frame(&self, incoming: &mut Incoming, largest: usize) -> Result<Option<Bytes>, CloseReason> {
        let mut buffer = incoming.buffer.take().unwrap_or_else(|| self.buffers.take());
        let mut share = None;
        let mut has_waited = false;
        loop {
            if let Some(size) = frame_size(&buffer, largest)? {
                let memory = &self.services.process.request_memory;
                if size > LARGE_FRAME && share.is_none() && memory.is_full_for(&self.peer, &buffer[4..], size) {
                    Box::pin(self.with_timeout(memory.until_queue_has_room())).await?;
                }
                // The memory is reserved before the rest of the frame is read.
                if share.is_none()
                    && let Some(budget) = self.budget_for(&buffer[4..], size, incoming)
                {
                    share = budget.share(size).await;
                }
                if buffer.len() >= 4 + size {
                    let mut frame = buffer.split_to(4 + size).freeze().split_off(4);
                    // The connection must not keep the memory after the share is free again.
                    if share.is_some() && size > SMALL && buffer.is_empty() {
                        frame = self.buffers.give_back_after(frame, buffer);
                    } else {
                        incoming.buffer = Some(buffer);
                    }
                    incoming.has_waited = has_waited;
                    if has_waited {
                        incoming.busy_since = None;
                    } else {
                        incoming.yield_turn(&self.turns).await;
                    }
                    // Other requests may wait for ones of their own kind, so a default budget covers only their way in.
                    return Ok(Some(match share {
                        Some(share) if self.budget.is_some() || api::is_produce(&frame) => share.hold(frame),
                        _ => frame,
                    }));
                }
                buffer = self.with_room(buffer, 4 + size);
            } else if buffer.capacity() < 4 || buffer.capacity() == buffer.len() {
                buffer.reserve(SMALL);
            }
            let wanted = wanted(&buffer);
            match self.stream.read(&mut buffer, wanted) {
                Ok(0) => return Ok(None),
                // A large frame, too, may arrive so fast that reading it never waits.
                Ok(_) if buffer.len() > SMALL => incoming.yield_turn(&self.turns).await,
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    buffer = match &share {
                        Some(share) => Box::pin(self.wait_with_share(buffer, share)).await?,
                        None => self.wait(buffer).await?,
                    };
                    has_waited = true;
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// The budget for a request of this size that begins with `head`. `None` if it needs none so far.
    fn budget_for(&self, head: &[u8], size: usize, incoming: &Incoming) -> Option<&Budget> {
        if self.budget.is_some() || size <= SMALL || head.len() < SMALL / 2 {
            return self.budget.as_ref();
        }
        let budgets = self.default_budgets.as_ref()?;
        let kind = if incoming.is_stranger {
            RequestKind::BeforeLogin
        } else if api::is_produce(head) {
            RequestKind::Produce
        } else if overflow::claims_to_be_broker(head) && self.may_be_broker() {
            RequestKind::FromBroker
        } else {
            RequestKind::Other
        };
        budgets.get(kind, size)
    }

    /// Like `wait`, but not for long if other clients need the memory.
    async fn wait_with_share(&self, buffer: BytesMut, share: &Share) -> Result<BytesMut, CloseReason> {
        tokio::select! {
            biased;
            () = share.overdue() => Err(CloseReason::Unfinished),
            buffer = self.wait(buffer) => buffer,
        }
    }

    /// Makes room for more bytes of a frame of `whole` bytes. The buffer grows with the bytes that have arrived, not at
    /// once to the size that the frame claims.
    fn with_room(&self, mut buffer: BytesMut, whole: usize) -> BytesMut {
        if buffer.capacity() > buffer.len() && buffer.capacity() >= whole.min(SMALL) {
            // There is room left, and a small frame fits into the buffer as a whole.
            return buffer;
        }
        if whole > SMALL && buffer.capacity() <= SMALL {
            let mut large = self.buffers.take_large();
            large.extend_from_slice(&buffer);
            self.buffers.give_back(buffer);
            buffer = large;
        }
        let missing = whole - buffer.len();
        if buffer.capacity() - buffer.len() < missing.min(GROWTH) {
            buffer.reserve(missing.min(GROWTH.max(buffer.len())));
        }
        buffer
    }

    /// Waits for more bytes. Between requests the buffer is given back, so that idle connections use no memory for it.
    async fn wait(&self, buffer: BytesMut) -> Result<BytesMut, CloseReason> {
        let readable = timeout(self.limits.idle, self.stream.socket().readable());
        if !buffer.is_empty() {
            readable.await.map_err(|_| CloseReason::Idle)??;
            return Ok(buffer);
        }
        self.buffers.give_back(buffer);
        readable.await.map_err(|_| CloseReason::Idle)??;
        Ok(self.buffers.take())
    }
}

/// Whether the size of a frame is in fact the beginning of a TLS handshake: record type 0x16 and major version 3.
fn is_tls(size: i32) -> bool {
    size >> 16 == 0x1603
}

/// The size that the first frame in `buffer` claims, or `None` until its four bytes have arrived.
fn frame_size(buffer: &BytesMut, largest: usize) -> Result<Option<usize>, CloseReason> {
    let Some(size) = buffer.first_chunk::<4>() else {
        return Ok(None);
    };
    let claimed = i32::from_be_bytes(*size);
    match usize::try_from(claimed) {
        Ok(size) if size <= largest => Ok(Some(size)),
        _ => Err(CloseReason::BadSize(claimed, largest)),
    }
}

/// Maximum number of bytes to read next. A large frame is read to its end and not beyond, so that it stays in one piece
/// of memory.
fn wanted(buffer: &BytesMut) -> usize {
    let free = buffer.capacity() - buffer.len();
    match buffer
        .first_chunk::<4>()
        .map(|size| u32::from_be_bytes(*size) as usize + 4)
    {
        Some(whole) if whole > SMALL => free.min(whole - buffer.len()),
        _ => free,
    }
}
