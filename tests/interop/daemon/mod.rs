//! The process as root, in containers and under a memory cap.

pub mod container;
pub mod default_admin;
pub mod hosts;
pub mod keeper;
pub mod listeners;
pub mod lookup_listeners;
pub mod memory;
pub mod watchdog;
