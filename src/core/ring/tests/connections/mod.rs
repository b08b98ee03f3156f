//! Every row of the rules about connections (docs/protocol/ring.md): who is dialled and who is left
//! alone, what a connection takes, who becomes left and right, what time does, SYNC.

use super::scripted::*;
use super::*;

mod dialling;
mod handshakes;
mod joining;
mod membership;
mod places;
mod rewiring;
mod syncs;
mod timers;
mod too_old;

/// Among four others, .34 to .32 downwards to the right and .31 to the left of .33.
fn five(us: u8) -> Setup {
    Setup {
        us,
        proxies: vec![31, 32, 33, 34, 35],
        ..Setup::default()
    }
}

/// Time passes in which every host takes connections.
fn pass_with_hosts(s: &mut Scripted, ms: u64) {
    for _ in 0..ms {
        s.pass_ms(1);
        while let Some((conn, _)) = s.dials.pop_front() {
            s.input(Input::Connected(conn));
            assert!(s.is_closed(conn) && s.all(conn).is_empty(), "not a word");
        }
    }
}

fn said_quit(lines: &[String]) -> bool {
    lines.iter().any(|line| line.starts_with("QUIT\t"))
}
