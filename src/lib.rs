//! Homing, a mail director and mail proxy: all simultaneous connections of one user go to the same backend.
//!
//! Each folder of `src` is a crate, so the compiler checks the layers. This crate only names them, for the program, the
//! tests and the benches. `ARCHITECTURE.md` has the layers, the threads and the invariants. `src/core/LIFECYCLE.md`
//! follows a login from its first byte to its last.

pub use homing_admin as admin;
pub use homing_api as api;
pub use homing_certificates as certificates;
pub use homing_cli as cli;
pub use homing_cluster as cluster;
pub use homing_core as core;
pub use homing_daemon as daemon;
pub use homing_dovecot as dovecot;
pub use homing_os as os;
pub use homing_proxy as proxy;
pub use homing_settings as settings;
pub use homing_tls as tls;
pub use homing_user_table as user_table;
pub use homing_wire as wire;
