//! `homing check --login`: logs in at the running proxy as a client would, with the right password and a wrong one.
//!
//! | module | what |
//! |---|---|
//! | `listeners` | where the logins are tried |
//! | `connection` | one connection |
//! | `mail_client` | a login, and the commands after it |
//! | `envelope` | MAIL and RCPT |
//! | `recipient` | the test of LMTP |
//! | `doveadm` | the test of the backends' doveadm ports |
//! | `logins` | the logins, and their lines of output |
//! | `verdict` | what a result means |
//! | `all_backends` | the moves of a test account |
//! | `protections` | what is on, off or broken |

mod all_backends;
mod connection;
mod doveadm;
mod envelope;
mod listeners;
mod logins;
mod mail_client;
mod protections;
mod recipient;
mod verdict;

use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};

use clap::Args;
use console::Term;
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};

use super::Done;
use super::backends::logins as status;
use super::connection::source::{AdminOptions, Source};
use super::display::output;
use super::failure::{Code, Failure, Outcome};
use all_backends::Tour;
use homing_core::words::counted;
use homing_daemon::start::faults;
use homing_mail::Secret;
use homing_mail::sasl::{Credentials, Mechanism};
use homing_mail::wrong_password::wrong_password;
use homing_os::random;
use homing_settings::Config;
use homing_settings::files::read_password;
use homing_tls::certificate_date;
use listeners::MailListener;
use logins::Logins;
use recipient::Recipient;
use verdict::Verdict;

/// Most certificates near their end that are named.
const MAX_CERTIFICATES: usize = 10;

const NO_LISTENER: &str =
    "--login needs a listener of type imap, pop3, submission or managesieve that accepts passwords";
const SHARED_NAMESPACE: &str = "warning: the backend has a shared or public namespace. Unless it uses imapc, a guest's \
    backend opens the owner's files, which can damage them. See docs/guides/shared-folders.md\n";

/// The options of `homing check` for logins.
#[derive(Args)]
pub(crate) struct LoginArgs {
    /// Also log in at the running proxy as this user, by each protocol, and try its address at LMTP. Then try one wrong
    /// password for each, and fail if it is accepted. No mail is sent.
    #[arg(long, value_name = "USER", conflicts_with_all = ["can_start", "dovecot_service"])]
    login: Option<String>,
    /// File with that user's password. Without it, the terminal asks.
    #[arg(long, value_name = "FILE", requires = "login")]
    password_file: Option<PathBuf>,
    /// Move the user to each backend in turn, test there too, and compare the INBOX. For a test account without sessions.
    /// Also list the site's protections, and the users who bypass the proxies.
    #[arg(long, requires = "login")]
    all_backends: bool,
}

impl LoginArgs {
    /// Whether `--login` was given.
    pub(crate) fn is_wanted(&self) -> bool {
        self.login.is_some()
    }
}

/// Does nothing without `--login`. `file` has the `settings`.
pub(super) fn run(args: &LoginArgs, settings: &Config, file: &Path) -> Done {
    let Some(user) = args.login.as_deref() else {
        return Ok(Outcome::default());
    };
    let (needing_certificates, listeners): (Vec<_>, Vec<_>) =
        (listeners::of(settings).into_iter()).partition(|listener| listener.needs_certificate);
    if listeners.is_empty() {
        return Err(Failure::new(Code::Settings, NO_LISTENER));
    }
    let options = AdminOptions::at(None, Some(file.to_owned()));
    let source = Source::new(&options);
    let mut admin = source.connect()?;
    let credentials = credentials(user, &password(user, args.password_file.as_deref())?)?;
    let hash = (args.all_backends).then(|| all_backends::admit(&source, &mut admin, user));
    let hash = hash.transpose()?;
    let mut logins = Logins::new(admin, user, credentials);
    for listener in needing_certificates {
        logins.skip(&listener.to_string(), "it requires a client certificate")?;
    }
    if logins.try_right_password(&listeners, None)? {
        let recipient = Recipient::of(&mut logins, settings)?;
        if let Some(recipient) = &recipient {
            recipient.test(&mut logins)?;
        }
        let tour = hash.map(|hash| Tour::plan(&mut logins, hash)).transpose()?;
        try_wrong_passwords(&mut logins, &listeners, tour.flatten(), recipient.as_ref())?;
    } else {
        output::print("note: no wrong password is tried, since the right one has not worked\n")?;
    }
    let by_doveadm = doveadm::test(&mut logins, args.all_backends)?;
    warn_of_later_trouble(&mut logins, settings, file)?;
    if args.all_backends {
        protections::list(&mut logins, settings, by_doveadm)?;
    }
    conclude(&logins)
}

fn password(user: &str, file: Option<&Path>) -> Result<Secret, Failure> {
    if let Some(file) = file {
        return read_password("--password-file", file).map_err(Failure::usage);
    }
    let terminal = Term::stderr();
    if !terminal.is_term() {
        let what =
            "--login: there is no terminal to ask for the password: use --password-file FILE";
        return Err(Failure::usage(what));
    }
    let prompt = format!("Password for {}: ", output::safe(user));
    match ask_without_echo(&terminal, &prompt) {
        Ok(typed) if typed.is_empty() => Err(Failure::usage("--login: the password is empty")),
        Ok(typed) => Ok(Secret::new(typed.into_bytes())),
        Err(error) => Err(Failure::usage(format!(
            "--login: the terminal cannot be read ({error}): use --password-file FILE"
        ))),
    }
}

/// Reads a line. The echo ends before the prompt shows, so a quick answer is neither displayed nor discarded.
fn ask_without_echo(terminal: &Term, prompt: &str) -> io::Result<String> {
    let keyboard = match io::stdin().is_terminal() {
        true => File::from(io::stdin().as_fd().try_clone_to_owned()?),
        false => File::open("/dev/tty")?,
    };
    let original = tcgetattr(&keyboard)?;
    let mut silent = original.clone();
    silent.local_modes.remove(LocalModes::ECHO);
    tcsetattr(&keyboard, OptionalActions::Flush, &silent)?;
    let mut line = String::new();
    let read = terminal
        .write_str(prompt)
        .and_then(|()| BufReader::new(&keyboard).read_line(&mut line));
    tcsetattr(&keyboard, OptionalActions::Flush, &original)?;
    read?;
    terminal.write_line("")?;
    line.truncate(line.trim_end_matches(['\r', '\n']).len());
    Ok(line)
}

/// Credentials with the right password, and with a random one.
fn credentials(user: &str, password: &[u8]) -> Result<[Credentials; 2], Failure> {
    let invalid = "--login: the name is empty, or it or the password has a control character";
    let with = |password: &[u8]| {
        Credentials::of_password(Mechanism::Plain, b"", user.as_bytes(), password)
            .ok_or_else(|| Failure::usage(invalid))
    };
    let wrong = wrong_password(random::seed());
    Ok([with(password)?, with(wrong.as_bytes())?])
}

/// Says how many there will be, and sends them: at the user's own backend, then on the `tour`.
fn try_wrong_passwords(
    logins: &mut Logins<'_>,
    listeners: &[MailListener],
    tour: Option<Tour>,
    recipient: Option<&Recipient<'_>>,
) -> Result<(), Failure> {
    let at_own_backend = listeners::one_per_route(listeners);
    let of_tier = listeners.iter().filter(|it| !it.has_own_backends);
    let on_tour = listeners::one_per_route(&Vec::from_iter(of_tier.copied()));
    let stops = tour.as_ref().map_or(0, |tour| tour.others.len());
    let count = at_own_backend.len() + stops * on_tour.len();
    output::print(&format!(
        "note: sending {}, which may count for a lockout of {}. The client has a documentation address\n",
        counted(count, "wrong password"),
        output::safe(logins.user)
    ))?;
    let own = logins.last_session.as_ref().map(|session| session.backend);
    logins.try_wrong_password(&at_own_backend, own)?;
    tour.map_or(Ok(()), |tour| tour.make(logins, &on_tour, recipient))
}

/// Certificates near their end, shared folders, backends without trust, and the findings of the verdict. None of it
/// fails the check.
fn warn_of_later_trouble(
    logins: &mut Logins<'_>,
    settings: &Config,
    file: &Path,
) -> Result<(), Failure> {
    let expiring = faults::expiring_certificates(settings);
    for certificate in expiring.iter().take(MAX_CERTIFICATES) {
        output::print(&format!(
            "warning: the certificate {} expires on {}: renew it\n",
            output::safe(
                &certificate
                    .file
                    .clone()
                    .unwrap_or_default()
                    .to_string_lossy()
            ),
            certificate_date(certificate.expiry.expires.0)
        ))?;
    }
    if let more @ 1.. = expiring.len().saturating_sub(MAX_CERTIFICATES) {
        output::print(&format!("warning: and {more} more within 14 days\n"))?;
    }
    if logins.has_seen_shared_namespace {
        output::print(SHARED_NAMESPACE)?;
    }
    // Only a login shows whether some backends trust the proxy.
    for remark in super::trust_remarks(settings, file) {
        output::print(&format!("{remark}\n"))?;
    }
    for warning in status::warnings(&mut logins.admin) {
        output::print(&format!("warning: {}\n", output::safe(&warning)))?;
    }
    Ok(())
}

fn conclude(logins: &Logins<'_>) -> Done {
    let (user, all) = (output::safe(logins.user), &logins.verdicts);
    let worst = all.iter().copied().max().unwrap_or(Verdict::Unknown);
    let count = all.iter().filter(|&&verdict| verdict == worst).count();
    let tests = counted(all.len(), "login test");
    match worst {
        Verdict::Passed => {
            let rest = match logins.untested {
                0 => String::new(),
                count => format!(", and {count} of the ports and backends went untested"),
            };
            output::print(&format!("{user}: {tests} passed{rest}\n")).map(|()| Outcome::default())
        }
        Verdict::Unknown => Err(Failure::temporary(format!(
            "{user}: {count} of {tests} had no result"
        ))),
        Verdict::Failed => Err(Failure::new(
            Code::Settings,
            format!("{user}: {count} of {tests} failed"),
        )),
    }
}
