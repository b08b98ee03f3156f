//! Architectures for which there is no list of system calls.

use std::os::fd::RawFd;

use super::{Files, LayerError};

pub(super) fn restrict(_: Files<'_>, _: Option<RawFd>) -> Result<(), LayerError> {
    Err(LayerError::Architecture)
}
