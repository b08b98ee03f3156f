//! What the dialogues of all protocols have in common.

pub mod backend;
pub mod client;

/// What a backend has shown of itself during the login.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BackendExtensions {
    /// IMAP: the backend has listed its capabilities for this user, and UNAUTHENTICATE is not among them.
    pub lacks_unauthenticate: bool,
    /// Submission: the backend offers CHUNKING, so it reads the chunk of every BDAT, also of one that it refuses (RFC
    /// 3030).
    pub has_chunking: bool,
    /// Submission: the backend still reads the chunk of every BDAT after HELO, as Dovecot does. Other servers switch
    /// their extensions off there.
    pub has_chunking_after_helo: bool,
}

/// A backend's welcome, in the words of its protocol.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Welcome {
    /// IMAP: whole untagged lines that came before the answer.
    pub before: Vec<u8>,
    /// IMAP: what the backend offers after the login.
    pub capabilities: Vec<u8>,
    /// Words behind `OK` or `+OK`.
    pub text: Vec<u8>,
    /// What the scanner of the session must know of the backend.
    pub extensions: BackendExtensions,
}
