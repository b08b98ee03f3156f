//! Any words of a backend to a health check, in any pieces: no panic, few commands, and a failure fits one line.

#![no_main]

use homing_mail::backend_dialogue::{Inquiry, Progress};
use homing_mail::health_check::{HealthDialogue, Protocol};
use homing_mail::sasl::{Credentials, Mechanism};
use libfuzzer_sys::fuzz_target;

// Input: a byte that chooses, and pieces that end with a byte 255.
fuzz_target!(|data: &[u8]| {
    let Some((&choice, rest)) = data.split_first() else {
        return;
    };
    let protocol = match choice >> 5 {
        1 => Protocol::ManageSieve,
        2 => Protocol::Submission,
        _ => [
            Protocol::Tcp,
            Protocol::Imap,
            Protocol::Pop3,
            Protocol::Lmtp,
        ][usize::from(choice & 3)],
    };
    let mechanism = if choice & 4 == 0 {
        Mechanism::Plain
    } else {
        Mechanism::Login
    };
    let may_login = matches!(protocol, Protocol::Imap | Protocol::Pop3) && choice & 8 != 0;
    let login = Credentials::of_password(mechanism, b"", b"u\"\\", b"p\"\\").filter(|_| may_login);
    let mut dialogue = HealthDialogue::new(protocol, choice & 16 != 0, login.as_ref());
    for piece in rest.split(|byte| *byte == 255) {
        match dialogue.receive(piece) {
            Ok(Progress::Pending) => {}
            Ok(Progress::StartTls) => dialogue.secured(),
            Ok(Progress::Done(())) => break,
            Err(error) => {
                let why = dialogue.explain(&error);
                assert!(!why.contains('\n') && why.len() < 1000);
                break;
            }
        }
    }
    let output = dialogue.take_output();
    let lines = output.iter().filter(|byte| **byte == b'\n').count();
    assert!(lines < 9, "a dialogue is short");
});
