//! For tests: runs a dialogue, and writes its actions as short lines.

use std::collections::VecDeque;
use std::time::Duration;

use super::{
    Action, Context, Dialogue, Event, HoldId, Peer, Place, RecipientRoom, Target, UpstreamId,
};
use crate::check::Route;
use crate::dialogue::backend::StartTls;
use crate::origin::Origin;

/// A dialogue that has begun.
pub struct Transcript<D> {
    pub dialogue: D,
    pub context: Context,
}

/// The backend 192.0.2.`host`.
pub fn target(host: u8) -> Target {
    Target {
        address: ([192, 0, 2, host], 24245).into(),
        starttls: StartTls::IfOffered,
        route: Route::default(),
        tag: None,
    }
}

/// A hold gets this backend.
pub fn placed(hold: u64, target: Target) -> Event<'static> {
    let place = Place {
        target,
        user: None,
        forward: Vec::new(),
        timeout: None,
        is_unproven: false,
    };
    Event::Placed(HoldId(hold), Ok(place))
}

impl<D: Dialogue> Transcript<D> {
    pub fn begin(dialogue: D) -> Self {
        let context = Context {
            now: Duration::ZERO,
            wall: 0,
            origin: Origin::sample(),
            recipient_room: RecipientRoom::Ample,
            actions: VecDeque::new(),
        };
        let mut transcript = Transcript { dialogue, context };
        assert_eq!(transcript.tell(Event::Begin), "");
        transcript
    }

    /// The actions for an event, separated by ` & `. TAB is written as `|`.
    pub fn tell(&mut self, event: Event<'_>) -> String {
        self.dialogue.handle(event, &mut self.context);
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).replace('\t', "|");
        let lines = self.context.actions.drain(..).map(|action| match action {
            Action::Send(Peer::Client, bytes) => format!("C {}", text(&bytes)),
            Action::Send(Peer::Upstream(id), bytes) => format!("B{} {}", id.0, text(&bytes)),
            Action::Close(Peer::Client) => "close C".to_owned(),
            Action::Close(Peer::Upstream(id)) => format!("close B{}", id.0),
            Action::Hold(_, wanted) => format!("hold {}", text(&wanted.user)),
            Action::Keep(_) => "keep".to_owned(),
            Action::Release(_, outcome, _) => format!("release {outcome:?}"),
            Action::Dial(id, _) | Action::DialBackend(id, _) => format!("dial B{}", id.0),
            Action::Log(..) => "log".to_owned(),
            other => format!("{other:?}"),
        });
        lines.collect::<Vec<_>>().join(" & ")
    }

    /// The client sends this, with `|` for TAB.
    pub fn client(&mut self, text: &str) -> String {
        let text = text.replace('|', "\t");
        self.tell(Event::Received(Peer::Client, text.as_bytes()))
    }

    /// A backend sends this, with `|` for TAB.
    pub fn backend(&mut self, id: u64, text: &str) -> String {
        let text = text.replace('|', "\t");
        let peer = Peer::Upstream(UpstreamId(id));
        self.tell(Event::Received(peer, text.as_bytes()))
    }

    /// The time of the dialogue's deadline comes.
    pub fn expire(&mut self) -> String {
        self.context.now = self.dialogue.deadline().expect("a deadline");
        self.tell(Event::Tick)
    }
}
