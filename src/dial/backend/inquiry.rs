//! Runs an [`Inquiry`] on an [`Upstream`], from the dial to the logout.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::os::fd::AsFd;
use std::time::Duration;

use homing_core::Mono;
use homing_mail::backend_dialogue::{Awaited, Inquiry, Progress};
use homing_os::clock;
use homing_os::driver::{self, Driver, Event};
use homing_os::wake::Wake;
use socket2::SockRef;

use super::dialer::{DialOptions, Dialer};
use super::plan::DialPlan;
use super::upstream::{Opening, Upstream, UpstreamError};

/// An inquiry that is under way. Its owner closes the socket, and ends it at its deadline.
pub struct RunningInquiry<T> {
    /// The connection.
    pub upstream: Upstream,
    /// The dialogue on the connection.
    pub inquiry: T,
    /// When the inquiry times out.
    pub deadline: Mono,
}

impl<T: Inquiry> RunningInquiry<T> {
    /// Dials. The events of `token` belong to [`RunningInquiry::handle`].
    ///
    /// # Errors
    /// The kernel refuses to try.
    pub fn start(
        mut inquiry: T,
        dialer: Dialer<'_>,
        plan: DialPlan,
        deadline: Mono,
        token: u32,
        io: &mut dyn Driver,
    ) -> io::Result<RunningInquiry<T>> {
        let options = DialOptions {
            token,
            // The deadline comes first, so that the owner can say what is missing.
            connect_by: deadline.after(Mono::SECOND),
            prepare: None,
        };
        let upstream = dialer.dial(plan, options, io)?;
        if !upstream.may_start_tls()
            && let Some(dialogue) = inquiry.dialogue()
        {
            dialogue.forgo_starttls();
        }
        Ok(RunningInquiry {
            upstream,
            inquiry,
            deadline,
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
        match self.upstream.connected(io)? {
            Opening::Plain => self.advance(&[], io),
            Opening::Handshake => Ok(None),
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
            Progress::StartTls => self.upstream.start_tls(io).map(|()| None),
            Progress::Done(answer) => Ok(Some(answer)),
        }
    }
}

/// What an inquiry has found, and our address in its connection.
pub type InquiryResult<A> = Result<(A, Option<IpAddr>), UpstreamError>;

/// Runs inquiries side by side, and blocks until each has ended or `limit` is over. The results are in their order.
///
/// # Errors
/// Out of descriptors or memory: nothing is known of the backends.
pub fn inquire_all<T: Inquiry>(
    inquiries: impl IntoIterator<Item = (T, DialPlan)>,
    dialer: Dialer<'_>,
    limit: Duration,
) -> io::Result<Vec<InquiryResult<T::Answer>>> {
    // Epoll needs no locked memory, which the serving threads may be short of.
    let wake = Wake::new()?;
    let io = &mut *driver::by_epoll(wake.as_fd())?;
    let deadline = clock::mono().after(clock::nanos(limit));
    let mut results = Vec::new();
    let mut running = BTreeMap::new();
    for (token, (inquiry, plan)) in (0..).zip(inquiries) {
        let started = RunningInquiry::start(inquiry, dialer, plan, deadline, token, io);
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
                let own = own.and_then(|address| Some(address.as_socket()?.ip()));
                results[token as usize] = result.map(|answer| (answer, own));
                running.remove(&token);
                io.close(sock);
            }
        }
    }
    for (token, mut late) in running {
        let awaited = late
            .inquiry
            .dialogue()
            .and_then(|dialogue| dialogue.awaited());
        let is_plain = late.upstream.may_start_tls();
        if late.upstream.is_connected() && is_plain && awaited == Some(Awaited::Greeting) {
            results[token as usize] = Err(UpstreamError::NoGreeting);
        }
    }
    Ok(results)
}
