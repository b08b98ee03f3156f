//! The stages of a client's connection. Each is a type, which is consumed to make the next.

use std::io;
use std::mem::replace;
use std::ops::ControlFlow::{self, Break};

use homing_core::Mono;
use homing_mail::login_slots::WaitsFor;
use homing_os::clock::nanos;
use homing_os::driver::{Driver, Event};
use homing_tls::Stream;

use crate::limits::budget::Budget;
use crate::login::{Login, LoginEnd};
use crate::relay::{Relay, RelayEnd};
use crate::sockets::buffers::{Side, Sockets};
use crate::sockets::lingering::Lingering;
use crate::thread::client_end::{BUSY_CHECK_INTERVAL, ClientEnd};
use crate::thread::context::SessionContext;

/// A client in its thread's table. A million sessions may wait, so what only the other stages need is boxed.
#[expect(
    clippy::large_enum_variant,
    reason = "nearly all connections are sessions"
)]
pub(crate) enum Connection {
    Login(Box<Login>),
    Relay(Relay),
    Closing(Box<ClosingClient>),
    /// The connection's sockets are closed, and its thread removes it next.
    Closed,
}

/// A client whose last bytes are on their way. It is closed once it has them, or takes no more.
pub(crate) struct ClosingClient {
    client: ClientEnd,
    lingering: Lingering,
}

impl Connection {
    fn closing(client: ClientEnd, was_session: bool, now: Mono) -> Connection {
        let lingering = Lingering::new(was_session, now);
        Connection::Closing(Box::new(ClosingClient { client, lingering }))
    }

    pub fn as_login(&self) -> Option<&Login> {
        match self {
            Connection::Login(login) => Some(login),
            _ => None,
        }
    }

    pub fn as_relay(&self) -> Option<&Relay> {
        match self {
            Connection::Relay(relay) => Some(relay),
            _ => None,
        }
    }

    /// The client's end of the connection. `None`: it is closed.
    pub fn client_mut(&mut self) -> Option<&mut ClientEnd> {
        match self {
            Connection::Login(login) => Some(login.client_mut()),
            Connection::Relay(relay) => Some(relay.client_mut()),
            Connection::Closing(closing) => Some(&mut closing.client),
            Connection::Closed => None,
        }
    }

    /// Runs a handler of [`Login`], for a command that was sent to a login. If that is over by now, nothing happens.
    pub fn update_login(
        &mut self,
        context: &mut SessionContext<'_>,
        handler: impl FnOnce(&mut Login, &mut SessionContext<'_>) -> ControlFlow<LoginEnd>,
    ) {
        let Connection::Login(login) = self else {
            return;
        };
        let Break(end) = handler(login, context) else {
            login.update_queue_time(context.now);
            return login.update_backend_time(context.now);
        };
        if let Connection::Login(login) = replace(self, Connection::Closed) {
            self.end_login(*login, end, context);
        }
    }

    /// Runs a handler of [`Relay`], for a command that was sent to a session. If that is over by now, nothing happens.
    pub fn update_relay(
        &mut self,
        context: &mut SessionContext<'_>,
        handler: impl FnOnce(&mut Relay, &mut SessionContext<'_>) -> ControlFlow<RelayEnd>,
    ) {
        if let Connection::Relay(relay) = self
            && let Break(end) = handler(relay, context)
            && let Connection::Relay(relay) = replace(self, Connection::Closed)
        {
            *self = Connection::closing(relay.close(end, context), true, context.now);
        }
    }

    fn end_login(&mut self, login: Login, end: LoginEnd, context: &mut SessionContext<'_>) {
        match end {
            LoginEnd::Accepted(accepted) => {
                let (relay, pipelined) = Relay::of_login(login.into_client(), *accepted);
                *self = Connection::Relay(relay);
                self.update_relay(context, |relay, context| relay.begin(pipelined, context));
            }
            LoginEnd::Close => {
                let mut client = login.abandon(context);
                client.stream.finish(context.io);
                *self = Connection::closing(client, false, context.now);
            }
            LoginEnd::Drop => login.abandon(context).close(context),
        }
    }

    /// Handles an event of one of its sockets.
    pub fn handle_event(&mut self, side: Side, event: Event, context: &mut SessionContext<'_>) {
        match event {
            Event::Received(_) => self.received(side, context),
            Event::Readable(_) => {
                if let Connection::Relay(relay) = self {
                    relay.splice(side, context);
                }
            }
            Event::Connected(_) => self.update_login(context, Login::backend_connected),
            Event::WriteClosed(_) => self.ended(side, None, context),
            Event::Ended(_, error) => self.ended(side, error, context),
            // There may be room for more, which the thread asks for after each event.
            _ => {}
        }
    }

    fn received(&mut self, side: Side, context: &mut SessionContext<'_>) {
        match self {
            Connection::Login(login) if login.is_handshaking(side) => {
                return self.update_login(context, |login, context| {
                    login.keep_handshake(side, context)
                });
            }
            Connection::Login(_) => {
                self.update_login(context, |login, context| login.received(side, context))
            }
            Connection::Relay(_) => {
                self.update_relay(context, |relay, context| relay.received(side, context))
            }
            Connection::Closing(_) | Connection::Closed => return,
        }
        self.notice_end_of_tls(side, context);
    }

    /// The connection's turn at the CPU has come: does the work of the TLS handshakes whose bytes were kept.
    pub fn shake_hands(&mut self, context: &mut SessionContext<'_>) {
        for side in [Side::Client, Side::Backend] {
            if self.as_login().is_some_and(|login| login.is_queued(side)) {
                self.update_login(context, |login, context| login.shake_hands(side, context));
                self.notice_end_of_tls(side, context);
            }
        }
    }

    /// The bytes of a side may have had a close_notify or a fault behind them. That concerns the stage which the bytes
    /// before it have led to.
    fn notice_end_of_tls(&mut self, side: Side, context: &mut SessionContext<'_>) {
        let Some(stream) = self.stream(side) else {
            return;
        };
        match stream.fault() {
            Some(fault) if side == Side::Client && self.as_login().is_some() => {
                self.update_login(context, |login, context| {
                    login.client_tls_failed(fault, context)
                });
            }
            Some(fault) => self.ended(side, Some(io::Error::other(fault)), context),
            None if stream.has_finished() => self.ended(side, None, context),
            None => {}
        }
    }

    fn stream(&self, side: Side) -> Option<&Stream> {
        let sockets = match self {
            Connection::Login(login) => login.sockets(),
            Connection::Relay(relay) => relay.sockets(),
            Connection::Closing(closing) => Sockets {
                client: &closing.client.stream,
                backend: None,
            },
            Connection::Closed => return None,
        };
        match side {
            Side::Client => Some(sockets.client),
            Side::Backend => sockets.backend,
        }
    }

    /// One side has finished, or is gone.
    fn ended(&mut self, side: Side, error: Option<io::Error>, context: &mut SessionContext<'_>) {
        let error = error.as_ref();
        match self {
            Connection::Login(_) => {
                self.update_login(context, |login, context| login.ended(side, error, context))
            }
            Connection::Relay(_) => {
                self.update_relay(context, |relay, context| relay.ended(side, error, context))
            }
            Connection::Closing(closing) if side == Side::Client => {
                if !closing.client.note_end(error, context.io) {
                    self.close(context);
                }
            }
            Connection::Closing(_) | Connection::Closed => {}
        }
    }

    /// When [`Connection::tick`] has something to do. `None`: the session is idle.
    pub fn next_due(&self, now: Mono) -> Option<Mono> {
        match self {
            Connection::Login(login) => Some(login.next_due(now)),
            Connection::Relay(relay) => relay.next_due(now),
            Connection::Closing(closing) => Some(
                closing
                    .lingering
                    .due()
                    .min(now.after(nanos(BUSY_CHECK_INTERVAL))),
            ),
            Connection::Closed => None,
        }
    }

    /// Handles the expiry of the connection's timer.
    pub fn tick(&mut self, context: &mut SessionContext<'_>) {
        match self {
            Connection::Login(_) => self.update_login(context, Login::tick),
            Connection::Relay(_) => self.update_relay(context, Relay::tick),
            Connection::Closing(closing) => {
                let ClosingClient { client, lingering } = &mut **closing;
                let sockets = Sockets {
                    client: &client.stream,
                    backend: None,
                };
                client.buffers.measure(sockets, context.io, context.budget);
                if lingering.tick(&client.stream, context.io, context.now) {
                    self.close(context);
                }
            }
            Connection::Closed => {}
        }
    }

    /// The visit of the slow sweep. True: the connection has changed.
    pub fn sweep(&mut self, context: &mut SessionContext<'_>) -> bool {
        let mut has_changed = false;
        match self {
            Connection::Login(login) if login.is_misplaced(context) => {
                self.update_login(context, Login::follow_user);
                return true;
            }
            Connection::Relay(_) => self.update_relay(context, |relay, context| {
                let found = relay.sweep(context);
                has_changed = found.continue_value() != Some(false);
                found.map_continue(drop)
            }),
            _ => {}
        }
        has_changed
    }

    /// After a stall of the proxy: leaves a backend whose user has moved meanwhile, even in the middle of a command.
    pub fn check_after_stall(&mut self, context: &mut SessionContext<'_>) {
        match self {
            Connection::Login(login) if login.is_misplaced(context) => {
                self.update_login(context, Login::follow_user)
            }
            _ => self.update_relay(context, Relay::end_if_misplaced),
        }
    }

    /// The lease has lapsed: nothing more may reach a backend.
    pub fn fence(&mut self, context: &mut SessionContext<'_>) {
        match self {
            Connection::Login(_) => self.update_login(context, Login::fence),
            _ => self.update_relay(context, Relay::fence),
        }
    }

    /// Ends the connection, because the process ends.
    pub fn end_of_service(&mut self, context: &mut SessionContext<'_>) {
        match self {
            Connection::Login(_) => self.update_login(context, Login::dismiss),
            _ => self.update_relay(context, Relay::end_of_service),
        }
    }

    /// Whether the connection's thread can close and remove it.
    pub fn is_over(&self, io: &dyn Driver) -> bool {
        match self {
            Connection::Login(_) | Connection::Relay(_) => false,
            Connection::Closing(closing) if closing.client.has_finished() => {
                io.waiting(closing.client.stream.sock) == 0
            }
            Connection::Closing(closing) => {
                closing.lingering.is_over(&closing.client.stream, false, io)
            }
            Connection::Closed => true,
        }
    }

    /// What the connection waits for, while it needs a login slot.
    pub fn waits_for(&self) -> Option<WaitsFor> {
        match self {
            Connection::Login(login) => Some(login.waits_for()),
            // It takes no last words.
            Connection::Closing(closing) if closing.client.buffers.is_charged_as_login() => {
                Some(WaitsFor::Client)
            }
            _ => None,
        }
    }

    /// Brings its charge in the budget up to date after an event.
    pub fn account(&mut self, io: &dyn Driver, budget: &mut Budget) {
        match self {
            Connection::Login(login) => login.account(budget),
            Connection::Relay(relay) => relay.account(io, budget),
            Connection::Closing(_) | Connection::Closed => {}
        }
    }

    /// Asks the driver for what is to come next.
    pub fn listen(&mut self, io: &mut dyn Driver, budget: &Budget) {
        match self {
            Connection::Login(login) => login.listen(io, budget),
            Connection::Relay(relay) => relay.listen(io, budget),
            Connection::Closing(closing) => closing.lingering.listen(&closing.client.stream, io),
            Connection::Closed => {}
        }
    }

    /// Closes the client's socket now. A session's backend is closed in order.
    pub fn close(&mut self, context: &mut SessionContext<'_>) {
        match replace(self, Connection::Closed) {
            Connection::Login(login) => login.abandon(context).close(context),
            Connection::Relay(relay) => relay.close(RelayEnd::IN_ORDER, context).close(context),
            Connection::Closing(closing) => closing.client.close(context),
            Connection::Closed => {}
        }
    }
}

/// With the TLS state and the driver's slots, which have their own tests, these are most of an idle session.
#[test]
fn an_idle_session_does_not_grow() {
    let sizes = [
        size_of::<Connection>(),
        size_of::<crate::registry::LiveSession>(),
    ];
    assert!(sizes[0] <= 264 && sizes[1] <= 168, "{sizes:?}");
}
