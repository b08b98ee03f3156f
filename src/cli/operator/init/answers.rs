//! What the operator says about the site: on the command line, or at a terminal.

use std::io::{self, IsTerminal};
use std::net::IpAddr;
use std::path::PathBuf;

use clap::Args;

use crate::operator::connection::backends::range_of;
use crate::operator::display::output::safe;
use crate::operator::failure::Failure;

const MAX_ATTEMPTS: usize = 5;
const ASK_BACKENDS: &str = "Backends, as addresses or ranges such as 10.2.0.11-10.2.0.30";
const ASK_PROXIES: &str = "Proxies, likewise. Three are best. Empty: only this machine";
const ASK_MTAS: &str = "MTAs that deliver mail, likewise. Empty: none";
const ASK_DOMAIN: &str = "Do the accounts have a domain, as ann@example.org has? Enter the usual domain, or no if \
    they are like ann";

#[derive(Args, Debug)]
pub(crate) struct InitArgs {
    /// Folder for the files of all hosts [default: set up this machine as the only proxy].
    pub(super) folder: Option<PathBuf>,
    /// The Dovecot servers: addresses, ranges such as 10.2.0.11-10.2.0.30, or host names. A terminal asks for them.
    #[arg(long, value_name = "LIST")]
    backends: Vec<String>,
    /// The proxies: addresses or ranges [default: this machine].
    #[arg(long, value_name = "LIST", requires = "folder")]
    proxies: Vec<String>,
    /// The accounts have a domain, and a name without one means this domain.
    #[arg(long)]
    domain: Option<String>,
    /// The accounts have no domain, as system users. Any domain is dropped.
    #[arg(long, conflicts_with = "domain")]
    no_domain: bool,
    /// The MTAs that deliver by LMTP: addresses or ranges.
    #[arg(long, value_name = "LIST")]
    mta: Vec<String>,
    /// The configuration file of this machine [default: /etc/homing/homing.toml].
    #[arg(long, short, value_name = "FILE", conflicts_with = "folder")]
    pub(super) config: Option<PathBuf>,
}

/// How the backends name their accounts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Accounts {
    /// With a domain. A name without one means this domain.
    WithDomain(String),
    WithoutDomain,
    /// Nobody has said. Homing then refuses names without a domain.
    Unknown,
}

#[derive(Clone, Debug)]
pub(super) struct Answers {
    /// The value of the setting `backends`.
    pub backends: String,
    /// Empty: this machine is the only proxy.
    pub proxies: Vec<IpAddr>,
    pub mtas: Vec<IpAddr>,
    pub accounts: Accounts,
}

impl Answers {
    /// A terminal is asked for everything if `--backends` is missing, and otherwise only for the accounts.
    pub fn collect(args: &InitArgs) -> Result<Answers, Failure> {
        let has_terminal = io::stdin().is_terminal();
        let is_interview = args.backends.is_empty() && has_terminal;
        let question = |given: &[String], text| (is_interview && given.is_empty()).then_some(text);
        let backends = answer(
            &args.backends,
            question(&args.backends, ASK_BACKENDS),
            backend_list,
        )?;
        let for_proxies = question(&args.proxies, ASK_PROXIES).filter(|_| args.folder.is_some());
        let proxies = answer(&args.proxies, for_proxies, proxy_list)?;
        let mtas = answer(&args.mta, question(&args.mta, ASK_MTAS), |list| {
            addresses("--mta", list)
        })?;
        let accounts = match &args.domain {
            Some(domain) => with_domain(domain)?,
            None if args.no_domain => Accounts::WithoutDomain,
            None if has_terminal => answer(&[], Some(ASK_DOMAIN), accounts_of)?,
            None => Accounts::Unknown,
        };
        Ok(Answers {
            backends,
            proxies,
            mtas,
            accounts,
        })
    }
}

/// Reads what is `given`, or else the answer to the `question`, which is repeated after a mistake.
fn answer<T>(
    given: &[String],
    question: Option<&str>,
    read: impl Fn(&str) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let Some(question) = question else {
        return read(&given.join(" "));
    };
    for _ in 1..MAX_ATTEMPTS {
        match read(&ask(question)?) {
            Err(mistake) => eprintln!("{mistake}"),
            done => return done,
        }
    }
    read(&ask(question)?)
}

fn ask(question: &str) -> Result<String, Failure> {
    eprint!("{question}: ");
    let mut answer = String::new();
    match io::stdin().read_line(&mut answer) {
        Ok(0) => Err(Failure::usage("there is no answer, so nothing is written")),
        Ok(_) => Ok(answer.trim().to_owned()),
        Err(error) => Err(Failure::temporary(error)),
    }
}

/// The value of the setting `backends`. Its host names are looked up later.
fn backend_list(list: &str) -> Result<String, Failure> {
    let words = Vec::from_iter(words(list));
    for word in &words {
        range_of(word.split_once('@').map_or(word, |(host, _)| host))?;
    }
    match words.is_empty() {
        true => Err(Failure::usage(
            "the backends are needed, as in --backends 10.2.0.11-10.2.0.30",
        )),
        false => Ok(words.join(" ")),
    }
}

fn proxy_list(list: &str) -> Result<Vec<IpAddr>, Failure> {
    let proxies = addresses("--proxies", list)?;
    match proxies.is_sorted_by(|one, next| one.is_ipv4() == next.is_ipv4()) {
        true => Ok(proxies),
        false => Err(Failure::usage(
            "--proxies: a ring has either IPv4 or IPv6 addresses",
        )),
    }
}

fn words(list: &str) -> impl Iterator<Item = &str> {
    let parts = list.split(|character: char| character == ',' || character.is_whitespace());
    parts.filter(|word| !word.is_empty())
}

/// The addresses of a list, in order. Names will not do, since Dovecot trusts addresses.
pub(super) fn addresses(option: &str, list: &str) -> Result<Vec<IpAddr>, Failure> {
    let mut all = Vec::new();
    for word in words(list) {
        let single = || word.parse().ok().map(|address| vec![address]);
        let found = range_of(word)?.or_else(single).ok_or_else(|| {
            Failure::usage(format!(
                "{option}: '{}' is not an address, or a range such as 10.1.0.2-10.1.0.4",
                safe(word)
            ))
        })?;
        all.extend(found);
    }
    all.sort_unstable();
    match all.windows(2).find(|pair| pair[0] == pair[1]) {
        Some(pair) => Err(Failure::usage(format!(
            "{option}: {} is listed twice",
            pair[0]
        ))),
        None => Ok(all),
    }
}

pub(super) fn accounts_of(answer: &str) -> Result<Accounts, Failure> {
    match answer.to_ascii_lowercase().as_str() {
        "n" | "no" => Ok(Accounts::WithoutDomain),
        _ => with_domain(answer),
    }
}

/// The domain goes into Dovecot's file and a command, so it may have no character that means anything there.
fn with_domain(domain: &str) -> Result<Accounts, Failure> {
    let domain = domain.strip_prefix('@').unwrap_or(domain);
    let is_label = |label: &str| {
        !label.is_empty() && label.chars().all(|it| it.is_alphanumeric() || it == '-')
    };
    if domain.contains('.') && domain.split('.').all(is_label) {
        return Ok(Accounts::WithDomain(domain.to_lowercase()));
    }
    Err(Failure::usage(format!(
        "'{}' is not a domain such as example.org. If the accounts have none, answer no or use --no-domain",
        safe(domain)
    )))
}
