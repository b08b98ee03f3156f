//! Who ends a session when it is kicked.

use crate::token::Token;

/// Where the connections of a session are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SessionOwner {
    /// The session is in this mail thread, with the client of this token.
    Thread { thread: usize, client: Token },
    /// The session is in the process before this one, which knows the session by this number.
    Predecessor { number: u64 },
    /// The thread of a migration's copy.
    Copy,
}

/// A packed owner has the thread above this many bits, and the token or the number in them.
const THREAD_SHIFT: u32 = 48;
/// Stands for the process before this one in place of a thread.
const NO_THREAD: u64 = u16::MAX as u64;
/// Stands for the thread of a copy.
const COPY_THREAD: u64 = NO_THREAD - 1;

impl SessionOwner {
    /// The owner as one word, so that an upgrade can change it while other threads read it.
    pub(super) fn pack(self) -> u64 {
        match self {
            SessionOwner::Thread { thread, client } => {
                (thread as u64) << THREAD_SHIFT | u64::from(u32::from(client))
            }
            SessionOwner::Predecessor { number } => NO_THREAD << THREAD_SHIFT | number,
            SessionOwner::Copy => COPY_THREAD << THREAD_SHIFT,
        }
    }

    /// The owner of which [`SessionOwner::pack`] has made this word.
    pub(super) fn unpack(word: u64) -> SessionOwner {
        let low = word & ((1 << THREAD_SHIFT) - 1);
        match word >> THREAD_SHIFT {
            NO_THREAD => SessionOwner::Predecessor { number: low },
            COPY_THREAD => SessionOwner::Copy,
            thread => SessionOwner::Thread {
                thread: thread as usize,
                client: Token::from(low as u32),
            },
        }
    }
}

#[test]
fn an_owner_survives_packing() {
    let routed = SessionOwner::Thread {
        thread: 1023,
        client: Token::RoutedClient(500_000_000),
    };
    for owner in [
        routed,
        SessionOwner::Copy,
        SessionOwner::Predecessor { number: 1 << 40 },
    ] {
        assert_eq!(SessionOwner::unpack(owner.pack()), owner);
    }
}
