use super::*;
use crate::routed::UpstreamFailure;
use crate::routed::transcript::{Transcript, placed, target};

const REQUEST: &str = "protocol_state=RCPT\nrecipient=ann+x@example.org\nsize=9\n\n";
const C_DUNNO: &str = "C action=DUNNO\n\n";

fn begin() -> Transcript<QuotaStatusDialogue> {
    Transcript::begin(QuotaStatusDialogue::default())
}

/// Backend 1 has the request.
fn asked() -> Transcript<QuotaStatusDialogue> {
    let mut it = begin();
    assert_eq!(it.client(REQUEST), "hold ann+x@example.org");
    assert_eq!(it.tell(placed(1, target(1))), "dial B1");
    assert_eq!(
        it.tell(Event::Connected(UpstreamId(1))),
        format!("B1 {REQUEST}")
    );
    it
}

#[test]
fn requests_and_answers_pass_unchanged_and_in_turn() {
    let mut it = asked();
    assert_eq!(it.dialogue.reads(Peer::Client), Reading::No);
    assert_eq!(it.client("recipient=\"b\\\"ob\"@x\r\n\r\n"), "");
    assert_eq!(it.backend(1, "action=552 Full\n"), "");
    let next = "close B1 & release Refused & C action=552 Full\n\n & hold b\"ob@x";
    assert_eq!(it.backend(1, "\n"), next);
    assert_eq!(it.backend(1, "action=OK\n\n"), "");
}

#[test]
fn a_request_in_doubt_reaches_no_backend() {
    for request in [
        "\n",
        "recipient=\n\n",
        "protocol_state=MAIL\nrecipient=ann\n\n",
        "recipient=ann\nrecipient=bob\n\n",
        "recipient=ann\n\0\nsize=1\n\n",
        "recipient=<ann>\n\n",
        "recipient=@a:ann@b\n\n",
        "recipient=\"ann\n\n",
        "recipient=\"a\"nn\n\n",
    ] {
        assert_eq!(begin().client(request), C_DUNNO, "{request:?}");
    }
    let endless = "a=b\n".repeat(request::MAX_MESSAGE / 4 + 1);
    assert_eq!(
        begin().client(&endless),
        format!("log & {C_DUNNO} & close C")
    );
}

#[test]
fn every_failure_is_dunno() {
    let failed = format!("close B1 & release Failed & {C_DUNNO}");
    for event in [
        Event::Finished(Peer::Upstream(UpstreamId(1))),
        Event::Failed(UpstreamId(1), UpstreamFailure::Lost("reset".into())),
        Event::Revoked(HoldId(1), "moved"),
    ] {
        assert_eq!(asked().tell(event), failed);
    }
    for answer in ["action=\n\n", "* OK IMAP\n\n", &"x".repeat(20_000)] {
        assert_eq!(asked().backend(1, answer), failed);
    }
    assert_eq!(asked().expire(), failed);
    assert_eq!(asked().tell(Event::Stop), format!("{failed} & close C"));
    let mut it = begin();
    it.client(REQUEST);
    let moving = it.tell(Event::Placed(HoldId(1), Err(Unplaced::Moving)));
    assert_eq!(moving, format!("release Failed & {C_DUNNO}"));
    assert_eq!(it.expire(), "close C");
}

#[test]
fn an_upgrade_lets_the_request_finish() {
    assert_eq!(begin().tell(Event::Retire), "close C");
    let mut it = asked();
    assert_eq!(it.tell(Event::Retire), "");
    let end = "close B1 & release Ok & C action=OK\n\n & close C";
    assert_eq!(it.backend(1, "action=OK\n\n"), end);
}
