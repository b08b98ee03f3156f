//! A guard that test builds can switch off. It proves that the judge of `tests/interop/chaos` finds a user on two backends.

use std::sync::LazyLock;

/// Whether sessions stay at the old backend when their user is moved, which breaks S1. Only a build with debug
/// assertions reads `HOMING_TEST_KEEP_MOVED_SESSIONS`; in a release build this is the constant `false`.
pub(crate) fn keeps_moved_sessions() -> bool {
    static IS_SET: LazyLock<bool> =
        LazyLock::new(|| std::env::var_os("HOMING_TEST_KEEP_MOVED_SESSIONS").is_some());
    cfg!(debug_assertions) && *IS_SET
}
