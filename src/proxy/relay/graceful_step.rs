//! The steps of a graceful end, which a session decides and its thread carries out.

/// What a session needs next on its way to a graceful end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GracefulStep {
    /// The session ends now.
    End,
    /// The time is nearly over: its new commands are held, and it ends with its open ones.
    Hold,
    /// The session ends when the other proxies have found its user silent too.
    AwaitRing,
    /// The session goes on undisturbed.
    GoOn,
}
