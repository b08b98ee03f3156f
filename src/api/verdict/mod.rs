//! Whether the users of the whole tier can log in and get their mail.
//!
//! Each proxy answers a query with its [`ProxyEvidence`], and [`judge()`] makes one [`Verdict`] of all answers. The
//! verdict is for people and their alerts. No failover and no readiness depends on it. The rules here decide when a
//! finding applies, and [`homing_core::findings`] has its words.
//!
//! | module | what it is about |
//! |---|---|
//! | `evidence`, `checked_backend`, `watched` | what each proxy reports |
//! | `outcomes`, `unproven`, `silence`, `lost_users` | the rules for real logins and deliveries |
//! | `backends`, `tls_checks`, `proxies`, `certificates`, `aliases`, `clocks` | the rules that need no clients |
//! | `unchecked` | the rule for backends that nothing checks behind Dovecot's login processes |
//! | `listeners` | the rules for connections that name no user |
//! | `delayed_addresses` | the note for an address at which many right passwords wait |
//! | `notes` | the notes of the proxy that judges |
//! | `waits` | what users really wait for, when they wait for the ring |
//! | `setup` | accepted settings that have no effect |
//! | `recovery` | why health leaves a backend as it is |
//! | `symptom` | what a rule finds at one backend or proxy |
//! | `judge` | joins the symptoms |
//! | `document`, `text` | the verdict as all views get it |

mod aliases;
mod backends;
mod certificates;
mod checked_backend;
mod clocks;
mod delayed_addresses;
mod document;
mod evidence;
mod judge;
mod listeners;
mod lost_users;
mod notes;
mod outcomes;
mod proxies;
mod recovery;
mod setup;
mod silence;
mod symptom;
mod text;
mod tls_checks;
mod unchecked;
mod unproven;
mod waits;
mod watched;

pub use checked_backend::CheckedBackend;
pub use document::{
    Answer, Cause, Condition, Culprit, CulpritKind, Finding, ShowVerdict, UnknownProxy, Verdict,
};
pub use evidence::{
    BackendEvidence, BackendUse, CheckResult, ProxyEvidence, ProxyWarning, Standing, TierEvidence,
};
pub use judge::judge;
pub use silence::Pause;
pub use unchecked::Unchecked;
pub use watched::{
    AliasesInForce, CertificateUse, CheckedService, FailureKind, TlsCheckFailure, Watched,
    WatchedCertificate,
};
