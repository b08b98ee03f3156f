//! A process that takes the place of another one while logins go on (docs/protocol/upgrade.md).
//!
//! | module | what it is |
//! |---|---|
//! | [`process_channel`](homing_os::process_channel) | the socket between the two |
//! | [`give`] | the old process: starts the new one, and shows it everything |
//! | [`take`] | the new process: takes it in, and waits for the word |
//! | [`steps`], [`backend_steps`], [`known_backends`] | what a site lacks before this program can take over from the last release |
//! | `first_lease` | the new process: whether enough proxies run for its lease |
//! | `upgrade_state` | the list of the parts that save and restore themselves |
//! | [`listeners`] | the new process: listeners that come, go or change |
//! | [`restart`] | no process at the other end yet: systemd keeps connections until the next start |
//!
//! The old process shows what it has and changes nothing by it, while its cores stand still. The word to go
//! is the only moment that counts. Before it the new process has touched nothing, and the old one can go on as if nothing
//! had happened. After it the old one never reads, writes or accepts again.
//!
//! [`Cores::freeze`](homing_dovecot::cores::Cores::freeze) stops the cores between two turns.
//! [`Relay::show`](homing_dovecot::Relay::show) writes their connections, and
//! [`Relay::restore_relay`](homing_dovecot::Relay::restore_relay) goes on with them in the new process.

pub mod backend_steps;
mod first_lease;
pub mod give;
pub mod known_backends;
pub mod listeners;
pub mod restart;
pub mod steps;
pub mod take;
pub(crate) mod upgrade_state;

/// The number of the default admin socket among the listeners that others have made. It is in no offer.
pub(crate) const DEFAULT_ADMIN: u32 = u32::MAX;
