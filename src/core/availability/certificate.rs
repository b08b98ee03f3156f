//! What is wrong with a certificate for mail clients, or a CRL. `homing check`, the log and the status use the same
//! words.

use std::cmp::Reverse;
use std::fmt;

use super::NAMED;
use crate::findings::{self, Answer, Statement};

/// What is wrong with a certificate. Dates are written out.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum CertificateDefect {
    /// The certificate's validity is over.
    #[error("{} expired on {on}: {}", or_it(.issuer.as_deref()), remedy(.issuer.is_some()))]
    Expired {
        /// The date of expiry.
        on: String,
        /// The intermediate, if it is that one's validity.
        issuer: Option<String>,
    },
    /// The certificate's validity has not begun.
    #[error("it is not yet valid, only from {from}: check the clock")]
    NotYetValid {
        /// The date on which the validity begins.
        from: String,
    },
    /// The file has a CRL for clients' certificates whose validity is over.
    #[error(
        "the CRL of \"{issuer}\" expired on {on}, so clients of that CA are rejected: install the current one"
    )]
    ExpiredCrl {
        /// The date on which the CRL expired.
        on: String,
        /// The distinguished name of its CA.
        issuer: String,
    },
    /// Neither the certificate's file nor this system has the issuer.
    #[error(
        "its chain lacks the intermediate or CA \"{issuer}\": add that certificate to the file, or use fullchain.pem"
    )]
    MissingIssuer {
        /// The issuer's distinguished name.
        issuer: String,
        /// Otherwise the issuer may be a root that clients have.
        is_certain: bool,
    },
    /// The dates of the certificate or of an intermediate are malformed. Some clients accept them.
    #[error("its dates cannot be read, so it may have expired: have it issued again")]
    UnreadableDates,
    /// The file has changed, and the earlier certificate stays in use.
    #[error("clients get the earlier one until {until}, since the renewal is unusable: {why}")]
    Renewal {
        /// What is wrong with the file.
        why: String,
        /// When the earlier one expires.
        until: String,
    },
    /// The file gives no certificate, and there is no earlier one.
    #[error("it is not served: {why}")]
    Unusable {
        /// What is wrong with the file.
        why: String,
    },
}

fn or_it(issuer: Option<&str>) -> String {
    issuer.map_or("it".to_owned(), |it| format!("its intermediate \"{it}\""))
}

fn remedy(is_of_issuer: bool) -> &'static str {
    match is_of_issuer {
        true => "get the current chain from the CA",
        false => "renew it",
    }
}

impl CertificateDefect {
    /// Whether handshakes fail: with clients that verify certificates, or with those that show one.
    pub fn is_refused(&self) -> bool {
        match self {
            CertificateDefect::Expired { .. }
            | CertificateDefect::NotYetValid { .. }
            | CertificateDefect::ExpiredCrl { .. } => true,
            CertificateDefect::MissingIssuer { is_certain, .. } => *is_certain,
            CertificateDefect::UnreadableDates
            | CertificateDefect::Renewal { .. }
            | CertificateDefect::Unusable { .. } => false,
        }
    }
}

/// A defect, and its file. The worst sort first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CertificateWarning {
    /// What is wrong.
    pub defect: CertificateDefect,
    /// The file of the certificate or CRL.
    pub file: String,
}

impl fmt::Display for CertificateWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.defect {
            CertificateDefect::ExpiredCrl { .. } => "revocation list ",
            _ => "",
        };
        write!(f, "certificate {kind}{}: {}", self.file, self.defect)
    }
}

/// Names the first few, those that clients refuse before the others.
pub(super) fn objections(warnings: &[CertificateWarning]) -> Vec<Statement> {
    let mut all = Vec::from_iter(warnings.iter().map(|warning| {
        let worst = if warning.defect.is_refused() {
            Answer::Partly
        } else {
            Answer::Yes
        };
        findings::certificate_warning(warning).at_most(worst)
    }));
    all.sort_by_key(|objection| Reverse(objection.own_answer));
    if all.len() > NAMED {
        let more = all.split_off(NAMED);
        all.push(findings::more_certificate_warnings(more.len()).at_most(more[0].own_answer));
    }
    all
}
