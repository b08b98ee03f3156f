//! Runs a [`SessionProbe`], by which the health checks learn whether a backend without a greeting still serves.

use std::ops::ControlFlow::{self, Continue};

use homing_mail::Secret;
use homing_mail::scanner::SessionProbe;
use homing_wire::identity::BackendId;

use super::observation::trace_bytes;
use super::session::{ClientFlow, Relay, RelayEnd};
use crate::sockets::buffers::Side;
use crate::sockets::lingering::untaken;
use crate::thread::context::SessionContext;

impl Relay {
    /// The probe that is under way.
    #[inline]
    pub(super) fn probe(&self) -> Option<&SessionProbe> {
        self.extras.as_ref()?.probe.as_ref()
    }

    pub(super) fn probe_mut(&mut self) -> Option<&mut SessionProbe> {
        self.extras.as_mut()?.probe.as_mut()
    }

    /// Whether the only open command is a probe's. No client waits for it, so the session may outlast a network outage
    /// as any idle one does.
    pub(super) fn awaits_only_probe(&self) -> bool {
        self.probe().is_some_and(|probe| !probe.is_passive()) && self.scanner.is_at_rest()
    }

    /// Begins a probe, if the session is at `backend`, goes on, and has no command of an earlier probe open.
    pub fn begin_probe(
        &mut self,
        backend: BackendId,
        context: &mut SessionContext<'_>,
    ) -> ControlFlow<RelayEnd> {
        let live = self.entered.live();
        let probes = &context.link.proxy.session_probes;
        if untaken(&self.backend, context.io) == 0 {
            probes.refund(live);
        }
        if live.about.backend != backend
            || self.client.has_finished()
            || self.ends_gracefully
            || self.entered.is_kicked()
        {
            return Continue(());
        }
        if self.probe().is_some_and(|probe| !probe.is_passive()) {
            self.report_open_probe(context);
            return Continue(());
        }
        let (probe, command) = SessionProbe::begin(&self.scanner);
        if !command.is_empty() && !probes.charge(live) {
            return Continue(());
        }
        let extras = self.extras.get_or_insert_default();
        extras.probe = Some(probe);
        extras.probe_began = context.now;
        self.report_open_probe(context);
        if !command.is_empty() {
            self.client_flow = ClientFlow::Open;
            self.backend.send(Secret::new(command.to_vec()), context.io);
        }
        Continue(())
    }

    /// Tells the health checks of a probe that passes unless the backend hangs.
    fn report_open_probe(&self, context: &SessionContext<'_>) {
        if let Some(extras) = &self.extras
            && let Some(probe) = &extras.probe
            && probe.is_owed_response(context.now.duration_since(extras.probe_began))
        {
            let probes = &context.link.proxy.session_probes;
            probes.note_probe(self.entered.live(), context.now);
        }
    }

    /// Gives the client plain text of the backend, without the responses to the probe. Those are no activity of the user.
    pub(super) fn pass_probed(
        &mut self,
        plain: &[u8],
        context: &mut SessionContext<'_>,
    ) -> ControlFlow<RelayEnd> {
        let Some(probe) = self.probe_mut().filter(|_| !plain.is_empty()) else {
            return Continue(());
        };
        let filtered = probe.filter_backend(plain);
        if !filtered.to_backend.is_empty() {
            self.backend.send(filtered.to_backend, context.io);
        }
        if !filtered.to_client.is_empty() {
            let said = filtered.to_client;
            let (trace, now) = (&mut self.trace, context.now);
            trace_bytes(trace, &self.scanner, Side::Backend, &said, now);
            if let Err(violation) = self.scanner.scan_backend(&said) {
                return self.end_for_violation(violation, context);
            }
            self.client.stream.send(said, context.io);
            self.note_activity(now);
        }
        self.report_probe(context);
        Continue(())
    }

    /// Tells the health checks of a completed command, and drops a probe that is over.
    fn report_probe(&mut self, context: &SessionContext<'_>) {
        let Some(extras) = &mut self.extras else {
            return;
        };
        let probe = extras.probe.as_mut();
        if probe.is_some_and(|probe| probe.take_pass(&self.scanner)) {
            let probes = &context.link.proxy.session_probes;
            probes.note_pass(self.entered.live(), context.now);
        }
        extras.probe.take_if(|probe| probe.is_over());
        self.extras.take_if(|extras| extras.is_empty());
    }
}
