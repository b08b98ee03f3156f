//! What the machine of the ring needs of the settings.

use std::time::Duration;

/// Whether connections to other proxies are encrypted and authenticated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tls {
    /// TLS is never used.
    Off,
    /// TLS is used where the other side offers it too; Dovecot never does.
    Offered,
    /// TLS is always used: peers without it are refused.
    Required,
}

/// What the machine needs of the settings.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// `director_ping_idle_timeout`.
    pub ping_idle: Duration,
    /// `director_ping_max_timeout`.
    pub ping_max: Duration,
    /// `director_user_kick_delay`.
    pub kick_delay: Duration,
    /// `move_timeout`.
    pub move_limit: Duration,
    /// `director_max_parallel_moves`: of one bulk reset.
    pub max_parallel_moves: usize,
    /// The operator has set `director_max_parallel_moves`, so it binds the moves of waiting users too.
    pub has_move_limit: bool,
    /// `director_max_parallel_kicks`: operators' kicks wait while this many are under way, no matter who
    /// ordered those.
    pub max_parallel_kicks: usize,
    /// `director_output_buffer_size`, bytes.
    pub output_buffer: usize,
    /// A flush script is configured.
    pub flush_script: bool,
    /// `director_ring_tls_*`.
    pub tls: Tls,
    /// For attempts to reach others, which should come at other times than those of other proxies;
    /// at random, and only looked at in [`crate::ring::Ring::new`].
    pub jitter: u64,
}
