//! What releases have offered and stored, and the placement of Dovecot's director.

pub mod placement;
pub mod released;
