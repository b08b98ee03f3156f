//! Runs an [`Inquiry`] on an [`Upstream`], from the dial to the logout.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

use homing_core::Mono;
use homing_mail::backend_dialogue::{Awaited, DialogueError, Inquiry, Progress};
use homing_net::driver::{self, Driver, Event};
use homing_net::wake::Wake;
use homing_net::{TlsError, clock};
use socket2::SockRef;

use super::upstream::{ProxyHeader, Upstream, UpstreamTls};

/// Why an inquiry has no answer.
#[derive(Debug, thiserror::Error)]
pub enum UpstreamError {
    /// There was no connection.
    #[error(transparent)]
    Connect(io::Error),
    /// The backend has ended the connection.
    #[error("it has closed the connection")]
    Closed,
    /// The time is over.
    #[error("it is too slow")]
    TimedOut,
    /// The time is over, and the backend has not greeted on a connection without TLS.
    #[error(
        "it accepts connections and sends no greeting: it hangs, or this port has TLS from the first byte and needs \
         mail_backend_tls = \"implicit\""
    )]
    NoGreeting,
    /// TLS has failed.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The backend does not speak as it should.
    #[error(transparent)]
    Dialogue(#[from] DialogueError),
}

/// How an inquiry reaches its backend.
#[derive(Clone, Debug)]
pub struct InquiryRoute {
    /// Where the backend listens.
    pub address: SocketAddr,
    /// What it expects first.
    pub header: ProxyHeader,
    /// For TLS from the first byte, or after STARTTLS. `None`: the inquiry never asks for TLS.
    pub tls: Option<UpstreamTls>,
    /// TLS begins with the first byte.
    pub has_implicit_tls: bool,
}

/// An inquiry that is under way. Its owner closes the socket, and ends it at its deadline.
pub struct RunningInquiry<T> {
    /// The connection.
    pub upstream: Upstream,
    /// What is said there.
    pub inquiry: T,
    /// When it has failed.
    pub deadline: Mono,
    route: InquiryRoute,
}

impl<T: Inquiry> RunningInquiry<T> {
    /// Dials. The events of `token` belong to [`RunningInquiry::handle`].
    ///
    /// # Errors
    /// The kernel refuses to try.
    pub fn start(
        mut inquiry: T,
        socket: OwnedFd,
        route: InquiryRoute,
        deadline: Mono,
        token: u32,
        io: &mut dyn Driver,
    ) -> io::Result<RunningInquiry<T>> {
        if (route.has_implicit_tls || route.tls.is_none())
            && let Some(dialogue) = inquiry.dialogue()
        {
            dialogue.forgo_starttls();
        }
        // The deadline comes first, so that the owner can say what is missing.
        let upstream = Upstream::dial(
            socket,
            route.address,
            deadline.after(Mono::SECOND),
            token,
            io,
        )?;
        Ok(RunningInquiry {
            upstream,
            inquiry,
            deadline,
            route,
        })
    }

    /// Takes an event of its socket. `None`: the inquiry goes on.
    pub fn handle(
        &mut self,
        event: Event,
        io: &mut dyn Driver,
    ) -> Option<Result<T::Answer, UpstreamError>> {
        let result = match event {
            Event::Connected(_) => self.connected(io),
            Event::Received(_) => self.received(io),
            Event::Ended(_, Some(error)) if !self.upstream.is_connected() => {
                Err(UpstreamError::Connect(error))
            }
            Event::Ended(..) => Err(UpstreamError::Closed),
            _ => Ok(None),
        };
        if matches!(result, Ok(None)) {
            io.read(self.upstream.sock);
        }
        result.transpose()
    }

    /// After an answer: sends the next question, which the owner has given the inquiry.
    pub fn resume(&mut self, io: &mut dyn Driver) {
        self.upstream.send(self.inquiry.take_output(), io);
        io.read(self.upstream.sock);
    }

    fn connected(&mut self, io: &mut dyn Driver) -> Result<Option<T::Answer>, UpstreamError> {
        self.upstream.connected(self.route.header, io);
        match self.route.has_implicit_tls {
            true => self.start_tls(io),
            false => self.advance(&[], io),
        }
    }

    fn received(&mut self, io: &mut dyn Driver) -> Result<Option<T::Answer>, UpstreamError> {
        let input = self.upstream.receive(None, io);
        let plain = input.plain?;
        if self.upstream.is_handshaking() {
            return Ok(None);
        }
        if input.is_secured {
            self.inquiry.secured();
        }
        let answer = self.advance(&plain, io)?;
        match self.upstream.fault() {
            Some(fault) if answer.is_none() => Err(fault.into()),
            _ => Ok(answer),
        }
    }

    fn advance(
        &mut self,
        plain: &[u8],
        io: &mut dyn Driver,
    ) -> Result<Option<T::Answer>, UpstreamError> {
        let progress = self.inquiry.receive(plain)?;
        let output = self.inquiry.take_output();
        if !output.is_empty() {
            self.upstream.send(output, io);
        }
        match progress {
            Progress::Pending => Ok(None),
            Progress::StartTls => self.start_tls(io),
            Progress::Done(answer) => Ok(Some(answer)),
        }
    }

    fn start_tls(&mut self, io: &mut dyn Driver) -> Result<Option<T::Answer>, UpstreamError> {
        let tls = self.route.tls.take().ok_or(DialogueError::NoTls)?;
        self.upstream.start_tls(tls, io)?;
        Ok(None)
    }
}

/// What an inquiry has found, and our address in its connection.
pub type InquiryResult<A> = Result<(A, Option<IpAddr>), UpstreamError>;

/// Runs inquiries side by side, and blocks until each has ended or `limit` is over. The results are in their order.
///
/// # Errors
/// Out of descriptors or memory: nothing is known of the backends.
pub fn inquire_all<T: Inquiry>(
    inquiries: impl IntoIterator<Item = (T, InquiryRoute)>,
    socket: impl Fn(SocketAddr) -> io::Result<OwnedFd>,
    limit: Duration,
) -> io::Result<Vec<InquiryResult<T::Answer>>> {
    // Epoll needs no locked memory, which the serving threads may be short of.
    let wake = Wake::new()?;
    let io = &mut *driver::by_epoll(wake.as_fd())?;
    let deadline = clock::mono().after(clock::nanos(limit));
    let (mut results, mut running) = (Vec::new(), BTreeMap::new());
    for (token, (inquiry, route)) in (0..).zip(inquiries) {
        let started = socket(route.address)
            .and_then(|fd| RunningInquiry::start(inquiry, fd, route, deadline, token, io));
        results.push(Err(match started {
            Ok(started) => {
                running.insert(token, started);
                UpstreamError::TimedOut
            }
            Err(error) => UpstreamError::Connect(error),
        }));
    }
    while !running.is_empty() && clock::mono() < deadline {
        io.wait(Duration::from_nanos(deadline.since(clock::mono())))?;
        while let Some(event) = io.next() {
            let (Event::Connected(token)
            | Event::Received(token)
            | Event::WriteClosed(token)
            | Event::Ended(token, _)) = event
            else {
                continue;
            };
            let Some(inquiry) = running.get_mut(&token) else {
                continue;
            };
            if let Some(result) = inquiry.handle(event, io) {
                let sock = inquiry.upstream.sock;
                let own = SockRef::from(&io.fd(sock)).local_addr().ok();
                let own = own.and_then(|it| Some(it.as_socket()?.ip()));
                results[token as usize] = result.map(|answer| (answer, own));
                running.remove(&token);
                io.close(sock);
            }
        }
    }
    for (token, mut late) in running {
        let awaited = late.inquiry.dialogue().and_then(|it| it.awaited());
        let is_plain = late.route.tls.is_some() && !late.route.has_implicit_tls;
        if late.upstream.is_connected() && is_plain && awaited == Some(Awaited::Greeting) {
            results[token as usize] = Err(UpstreamError::NoGreeting);
        }
    }
    Ok(results)
}
