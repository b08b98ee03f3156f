//! What a release offered, as facts that `homing` and `loadgen` are held to (`tests/compat/released/README.md`).

pub mod documents;
pub mod record;
pub mod usage;
