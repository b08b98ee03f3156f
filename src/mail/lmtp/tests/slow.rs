//! Backends that take long for a message. The client waits 600 s for each answer.

use super::{SENT, accepted, asked, both_fail};

/// A transaction for ann, ben and cem, whose backends have the message. ben lives at `c`, and the others at `b`.
fn sent_to_two_backends(rest: &str) {
    asked(
        "<ann>",
        &format!(
            "  b < 250 OK
  b < 250 OK
< 250 2.1.5 OK
> RCPT TO:<ben>
auth PASS proxy port=25
  c dial
  c < 220 c
  c < 250 c
  c < 250 OK
  c < 250 OK
< 250 2.1.5 OK
> RCPT TO:<cem>
auth PASS proxy
  b < 250 OK
< 250 2.1.5 OK
> DATA
< 354 OK
> .
  b < 354 OK
  c < 354 OK
{rest}"
        ),
    );
}

#[test]
fn each_answer_may_take_nearly_as_long_as_the_client_waits() {
    accepted(&format!(
        "{SENT}
wait 569
silence
  b < 250 OK
< 250 2.0.0 <ann> SID Saved
wait 569
  b < 250 OK
< 250 2.0.0 <ben> SID:R2 Saved
duplicates 0
held 0"
    ));
}

#[test]
fn the_time_for_the_disk_and_the_transfer_counts_as_the_client_counts_it() {
    let failed = both_fail("timed out");
    accepted(&format!(
        "hang
> .
wait 50
sealed
wait 120
  b < 354 OK
wait 399
silence
wait 1
{failed}
duplicates 2"
    ));
}

#[test]
fn a_hung_backend_costs_the_recipients_of_a_slow_one_nothing() {
    sent_to_two_backends(
        "wait 200
  b < 250 OK
< 250 2.0.0 <ann> SID Saved
wait 200
  b < 250 OK
wait 169
silence
wait 1
< 451 4.4.0 <ben> Proxy failed (timed out, session=SID:R2)
< 250 2.0.0 <cem> SID:R3 Saved
duplicates 1",
    );
}

/// The backend is asked for ann again without ORCPT, so it answers for ben first.
#[test]
fn an_answer_that_the_client_cannot_get_yet_gives_no_more_time() {
    asked(
        "<ann> ORCPT=rfc822;a",
        "> RCPT TO:<ben>
auth PASS proxy
  b < 250 OK
  b < 555 5.5.4 Unsupported
  b < 250 OK
  b < 250 OK
< 250 2.1.5 OK
< 250 2.1.5 OK
> DATA
< 354 OK
> .
  b < 354 OK
wait 500
  b < 250 OK
silence
wait 70
< 451 4.4.0 <ann> Proxy failed (timed out, session=SID)
< 250 2.0.0 <ben> SID:R2 Saved",
    );
}

#[test]
fn the_timeout_of_the_passdb_applies_to_the_answers() {
    asked(
        "<ann>",
        "  b < 250 OK
  b < 550 5.1.1 No
< 550 5.1.1 <ann> No
> RCPT TO:<ben>
auth PASS proxy port=25 proxy_timeout=30
  c dial
  c < 220 c
  c < 250 c
  c < 250 OK
  c < 250 OK
< 250 2.1.5 OK
> DATA
< 354 OK
> .
  c < 354 OK
wait 30
< 451 4.4.0 <ben> Proxy failed (timed out, session=SID:R2)",
    );
}

#[test]
fn a_stop_passes_on_the_answers_that_have_come_and_counts_the_others() {
    sent_to_two_backends(
        "  c < 250 OK
stop
< 451 4.4.0 <ann> Proxy failed (shutting down, session=SID)
< 250 2.0.0 <ben> SID:R2 Saved
< 451 4.4.0 <cem> Proxy failed (shutting down, session=SID:R3)
< 421 4.3.2 proxy.example.org Server shutting down
duplicates 2",
    );
}
