//! Architectures for which there is no list of system calls: refusals are not watched.

pub(super) fn start() {}

pub(crate) fn check_completion(_: i32) {}
