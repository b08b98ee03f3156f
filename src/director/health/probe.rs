//! One probe of a backend.

use std::io;
use std::net::SocketAddr;

use homing_mail::health_check::HealthDialogue;
use homing_proxy::upstream::{RunningInquiry, UpstreamError};

use super::target::Target;
use homing_core::Mono;
use homing_core::health::Probe;
use homing_net::driver::Driver;
use homing_net::{clock, socket};

/// A probe that is under way.
pub(super) struct Probing {
    pub probe: Probe,
    pub running: RunningInquiry<HealthDialogue>,
    timeout_seconds: u64,
}

impl Probing {
    /// Dials the backend, whose host name is `name`. The socket gets this owner.
    ///
    /// # Errors
    /// The kernel refuses to begin, for want of something or since there is no way to the backend.
    pub fn begin(
        probe: Probe,
        target: &Target,
        name: Option<&str>,
        (io, owner): (&mut dyn Driver, u32),
        now: Mono,
    ) -> io::Result<Probing> {
        let check = &target.check;
        let to = SocketAddr::new(probe.ip, check.port);
        let deadline = now.after(clock::nanos(check.timeout));
        let socket = socket(check.source, to)?;
        let running = RunningInquiry::start(
            target.dialogue(),
            socket,
            target.route(to, name),
            deadline,
            owner,
            io,
        )?;
        Ok(Probing {
            probe,
            running,
            timeout_seconds: check.timeout.as_secs(),
        })
    }

    /// Why it has failed, for the log and `homing health`.
    pub fn explain(&self, error: &UpstreamError) -> String {
        let RunningInquiry {
            upstream, inquiry, ..
        } = &self.running;
        match error {
            UpstreamError::Connect(error) => plainly(error),
            UpstreamError::Closed => format!("{error}: {}", inquiry.waits_for()),
            UpstreamError::TimedOut => {
                let missing = match (upstream.is_connected(), upstream.is_handshaking()) {
                    (false, _) => "no connection".to_owned(),
                    (true, true) => "TLS does not begin".to_owned(),
                    (true, false) => inquiry.waits_for(),
                };
                format!("{missing} within {} s", self.timeout_seconds)
            }
            UpstreamError::Tls(error) => error.to_string(),
            UpstreamError::Dialogue(error) => inquiry.explain(error),
        }
    }
}

/// Without the number of the error.
pub(super) fn plainly(error: &io::Error) -> String {
    let text = error.to_string();
    match text.split_once(" (os error") {
        Some((text, _)) => text.to_lowercase(),
        None => text,
    }
}
