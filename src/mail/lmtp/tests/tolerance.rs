//! What a direct delivery would survive: rejected STARTTLS, and long lines.

use super::{Replay, asked};

/// A transaction whose backend `b` has been sent STARTTLS. `passdb`: further fields of the recipient.
fn asked_for_tls(passdb: &str, rest: &str) {
    Replay::run(&format!(
        "
TLS if offered
< 220 proxy.example.org Homing ready.
> MAIL FROM:<>
< 250 2.1.0 OK
> RCPT TO:<ann>
auth PASS proxy{passdb}
  b dial
  b < 220 b
  b > LHLO proxy.example.org
  b < 250 b|STARTTLS|XCLIENT PROTO
  b > STARTTLS
{rest}"
    ));
}

#[test]
fn a_backend_that_rejects_optional_tls_is_not_asked_again_and_gets_the_mail() {
    for rejection in ["454 4.7.0 TLS not available", "454 No|TLS", "502 5.5.1 No"] {
        asked_for_tls(
            "",
            &format!(
                "  b < {rejection}
  b > XCLIENT PROTO=LMTP
  b < 220 b
  b > LHLO proxy.example.org
  b < 250 b|STARTTLS
  b > MAIL FROM:<>
  b < 250 OK
  b < 250 OK
< 250 2.1.5 OK"
            ),
        );
    }
}

#[test]
fn a_backend_gets_nothing_if_tls_is_required_or_its_reply_is_no_rejection() {
    for (passdb, reply) in [
        (" starttls=yes", "454 4.7.0 TLS not available"),
        (" starttls=any-cert", "502 5.5.1 No"),
        ("", "421 4.3.2 Closing"),
        ("", "250 OK"),
    ] {
        let failure = "451 4.4.0 <ann> Proxy failed (bad reply, session=SID)";
        asked_for_tls(passdb, &format!("  b < {reply}\n  b silence\n< {failure}"));
    }
}

/// Dovecot accepts 4096 bytes behind the name of a command.
#[test]
fn addresses_and_parameters_pass_up_to_the_limit_of_dovecot() {
    let long = "a".repeat(4070);
    let accepted = "  b < 250 OK\n  b < 250 OK\n< 250 2.1.5 OK";
    asked(&format!("<ann+{long}@example.org>"), accepted);
    asked(&format!("<ann> ORCPT=rfc822;{long}@b.c"), accepted);
    for sender in [format!("{long}@example.org"), format!("{long}\\@b")] {
        Replay::run(&format!(
            "
< 220 proxy.example.org Homing ready.
> MAIL FROM:<{sender}> SIZE=999 BODY=8BITMIME SMTPUTF8
< 250 2.1.0 OK
> RCPT TO:<ann>
auth PASS proxy
  b dial
  b < 220 b
  b > LHLO proxy.example.org
  b < 250 b
  b > MAIL FROM:<{sender}>"
        ));
    }
}

/// Dovecot's rejection of an unknown user has the address twice.
#[test]
fn a_long_rejection_keeps_its_reason() {
    let address = "a".repeat(4090);
    let reason = format!("User doesn't exist: {address}");
    asked(
        &format!("<{address}>"),
        &format!(
            "  b < 250 OK\n  b < 550 5.1.1 <{address}> {reason}\n< 550 5.1.1 <{address}> {}",
            &reason[..400]
        ),
    );
}
