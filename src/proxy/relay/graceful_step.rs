//! The steps of a graceful end, which a session decides and its thread carries out.

/// What a session needs next on its way to a graceful end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GracefulStep {
    /// It ends now.
    End,
    /// The time is nearly over: its new commands are held, and it ends with its open ones.
    Hold,
    /// It ends when the other proxies have found its user silent too.
    AwaitRing,
    /// It goes on undisturbed.
    GoOn,
}
