//! Whether the users of the whole tier can log in and get their mail.
//!
//! | module | what it is about |
//! |---|---|
//! | `document` | the verdict as all views get it |
//! | `watched` | certificates and configured backends |

mod document;
mod watched;

pub use document::{
    Answer, Cause, Condition, Culprit, CulpritKind, Finding, ShowVerdict, UnknownProxy, Verdict,
};
pub use watched::{CertificateUse, TlsCheckFailure, Watched, WatchedCertificate};
