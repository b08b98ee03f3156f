//! Whether the proxies of a test serve by io_uring.

/// Whether each thread of a test's proxy is sure to get io_uring. Without root all tests share the locked memory of one
/// user, so a proxy may fall back to epoll.
pub fn proxies_get_io_uring() -> bool {
    nix::unistd::geteuid().is_root() && homing::daemon::preflight::io_uring().is_ok()
}
