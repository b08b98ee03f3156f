//! Contradictions in the mails of a plan, and the guard that they reach nobody but its accounts.

use super::{Load, Plan, within, wrong};
use crate::accounts::Accounts;
use crate::error::Error;
use crate::plan::{DeliveryProtocol, MAX_CONNECTIONS, Mail};

const MAX_DEVICES: u64 = 100;
const MAX_SIZE: u64 = 1 << 30;
/// What RFC 5321 demands of any server.
const MAX_RECIPIENTS: u64 = 100;
/// Mails of a mixed day, each counted once for each recipient: the ledger has 20 bytes for each.
const MAX_COPIES: f64 = 1e8;

impl Plan {
    /// The accounts that get mail. A pattern of names could match real users, so there must be a list.
    pub(crate) fn recipient_accounts(&self) -> Result<&Accounts, Error> {
        self.accounts.as_ref().ok_or_else(|| Error::Plan {
            setting: "--accounts",
            problem: "mail is sent only to the accounts of a list".to_owned(),
            right: "a file of test accounts, with lines of ADDRESS:PASSWORD",
        })
    }

    pub(super) fn check_devices(&self) -> Result<(), Error> {
        within("--devices", self.devices.into(), MAX_DEVICES)?;
        let is_storm = self.has_sessions() && matches!(self.load, Load::Storm { .. });
        if self.devices > 1 && (!is_storm || self.session.recovery.is_some()) {
            let problem = "users have several devices only in a storm of mail sessions".to_owned();
            return wrong(
                "--devices",
                problem,
                "an IMAP or POP3 target with --storm, without --recovery",
            );
        }
        Ok(())
    }

    /// The checks of a run that has either deliveries alone, or none.
    pub(super) fn check_mail(&self) -> Result<(), Error> {
        let (mail, usual) = (&self.mail, Mail::default());
        if (mail.rate, mail.senders, mail.deletes) != (usual.rate, usual.senders, usual.deletes) {
            let problem = "they belong to a mixed day".to_owned();
            let right = "targets for both sessions and deliveries; deliveries alone have --rate and --connections";
            return wrong("--mail-rate, --senders or --delete", problem, right);
        }
        if !self.has_deliveries() {
            if *mail == usual {
                return Ok(());
            }
            let problem = "no mail is sent".to_owned();
            return wrong(
                "--mail-size, --recipients or --mail-timeout",
                problem,
                "a target such as lmtp:HOST:24",
            );
        }
        if self.session.holds() || self.session.backend_mark.is_some() || self.session.tls_resume {
            let problem = "deliveries have no sessions".to_owned();
            return wrong(
                "--hold, --watch, --backend-mark or --tls-resume",
                problem,
                "an IMAP or POP3 target too",
            );
        }
        within("--mail-size", mail.sizes.len() as u64, u64::MAX)?;
        mail.sizes
            .iter()
            .try_for_each(|size| within("--mail-size", (*size).into(), MAX_SIZE))?;
        if mail.timeout.is_zero() {
            return wrong("--mail-timeout", "no time at all".to_owned(), "more than 0");
        }
        self.check_recipients()
    }

    fn check_recipients(&self) -> Result<(), Error> {
        let (accounts, users) = (self.recipient_accounts()?, self.users.known().unwrap_or(0));
        within(
            "--recipients",
            self.mail.recipients.into(),
            MAX_RECIPIENTS.min(users.into()),
        )?;
        // An MTA would append its own domain.
        let needs_domain = self
            .delivery_targets()
            .any(|target| target.protocol == DeliveryProtocol::Submission);
        let is_address = |name: &[u8]| {
            let is_plain = |byte: &u8| byte.is_ascii_graphic() && !br#"<>()[],;:\""#.contains(byte);
            name.iter().all(is_plain) && (name.contains(&b'@') || !needs_domain)
        };
        match (0..users)
            .map(|user| accounts.name(user))
            .find(|name| !is_address(name))
        {
            None => Ok(()),
            Some(name) => wrong(
                "--accounts",
                format!("{:?} cannot be a recipient", String::from_utf8_lossy(name)),
                "addresses in ASCII that need no quotes; with submission each has its domain",
            ),
        }
    }

    pub(super) fn check_mixed_day(&self) -> Result<(), Error> {
        let (Load::Storm { within: storm }, Some(watch), Some(rate)) =
            (self.load, self.session.watch, self.mail.rate)
        else {
            let problem = "with sessions and deliveries in one run, mail comes while the sessions are watched".to_owned();
            return wrong(
                "--target",
                problem,
                "give --storm, --watch and --mail-rate too",
            );
        };
        if !(1.0..).contains(&rate)
            || rate * watch.as_secs_f64() * f64::from(self.mail.recipients) > MAX_COPIES
        {
            let problem = format!("{rate} mails per second for {watch:?}");
            return wrong(
                "--mail-rate",
                problem,
                "at least 1, and at most 100,000,000 recipients in all",
            );
        }
        if storm + watch + self.mail.timeout >= self.time_limit {
            let problem = "the last mails may appear after it".to_owned();
            return wrong(
                "--time-limit",
                problem,
                "more than --storm, --watch and --mail-timeout together",
            );
        }
        within(
            "--senders",
            self.mail.senders.into(),
            MAX_CONNECTIONS.into(),
        )?;
        if self.mail.deletes && self.check_part().is_none() {
            return wrong(
                "--delete",
                "mails are deleted by IMAP".to_owned(),
                "an IMAP target too",
            );
        }
        self.sessions_part().check()?;
        self.deliveries_part().check()?;
        self.check_distinct_mailboxes()
    }

    /// The mails of one line would count as misdelivered for the other.
    fn check_distinct_mailboxes(&self) -> Result<(), Error> {
        let (accounts, mut seen) = (self.recipient_accounts()?, ahash::HashSet::default());
        let mut names = (0..self.users.known().unwrap_or(0)).map(|user| accounts.name(user));
        match names.find(|name| !seen.insert(name.to_ascii_lowercase())) {
            None => Ok(()),
            Some(name) => wrong(
                "--accounts",
                format!("{:?} is listed twice", String::from_utf8_lossy(name)),
                "each mailbox once in a mixed day",
            ),
        }
    }
}
