//! Messages between threads whose modules do not use each other.

pub mod health;
pub mod ring;
