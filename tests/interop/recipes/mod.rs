//! The recipes of the manual, each run from its page's text with the real programs.
//!
//! | module | what it has |
//! |---|---|
//! | `machine` | namespaces with the addresses and paths of the manual |
//! | `backends` | a Dovecot of each version at the manual's addresses |
//! | `delivery` | Postfix with the LMTP and quota-status listeners; the user maps |
//! | `doveadm` | doveadm with `-S`, the admin host, and its HTTP API |
//! | `fence_script` | the fence command and its agents, before a mock of `ipmitool` |
//! | `load_balancers` | HAProxy, and the probes of Kubernetes |
//! | `monitoring` | Prometheus |
//! | `renewal` | a new certificate for the backends of the production example |
//! | `settings` | every block of settings; the dump |
//! | `shared_folders` | a shared namespace by `imapc`, and the direct one as its control |
//! | `stacks` | Mailu, mailcow and ISPConfig |
//! | `storage` | the site of the start pages loses its storage |

mod backends;
mod delivery;
mod doveadm;
pub mod fence_script;
mod load_balancers;
pub mod machine;
mod monitoring;
mod renewal;
mod settings;
mod shared_folders;
mod stacks;
mod storage;
