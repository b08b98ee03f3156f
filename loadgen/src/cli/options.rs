//! The options of the command line.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use ipnet::IpNet;
use loadgen::{
    Accounts, Amount, Connections, Error, FailIf, Load, MAX_CONNECTIONS, Mail, Plan, Popularity,
    Retry, Session, Share, StubConfig, Target, Users,
};

/// Logins per second of a search's first run.
const FIRST_RATE: f64 = 1000.0;
/// In an open loop, requests in flight on a connection: a limit that is not to be reached.
const IN_FLIGHT_OPEN: u32 = 1024;
/// A later start is a mistake, such as a time in milliseconds.
const LATEST_START: Duration = Duration::from_secs(3600);

#[derive(Args, Clone)]
pub(super) struct Stub {
    /// Listen here with the auth client protocol, as Dovecot's auth-login.
    #[arg(long, value_name = "PATH")]
    auth_stub: Option<PathBuf>,
    /// Listen here with the auth master protocol, as Dovecot's auth-userdb.
    #[arg(long, value_name = "PATH")]
    userdb_stub: Option<PathBuf>,
    /// Minor version of the auth client protocol: 2 in Dovecot 2.3, 3 and 4 in 2.4.
    #[arg(long, default_value_t = 2, requires = "auth_stub")]
    auth_minor: u32,
    /// A field to add to successful replies, such as director_tag=a. Can be repeated.
    #[arg(long, value_name = "KEY=VALUE")]
    auth_field: Vec<String>,
    /// Director tags, with commas between: auth gives every user one of them, always the same.
    #[arg(long, value_name = "TAG,TAG", value_delimiter = ',')]
    tags: Vec<String>,
    /// Share of logins that auth refuses, 0 to 1.
    #[arg(long, default_value_t = 0.0)]
    fail_share: f64,
}

#[derive(Args)]
pub(super) struct Run {
    /// What to drive: a mail proxy or server as imap:HOST:PORT, pop3:, lmtp: or submission:, each with TLS as in imaps: or
    /// imap-starttls:. Can be repeated: several entry points of one service, such as the proxies of a ring. Sessions and
    /// deliveries together make a mixed day. A director is login:PATH, userdb:PATH or authreply:PATH.
    #[arg(long = "target", required = true)]
    targets: Vec<Target>,
    /// Connections at a time.
    #[arg(long, default_value_t = 16)]
    connections: u32,
    /// Open loop: logins per second, or mails with deliveries alone. Without it each follows a reply.
    #[arg(long)]
    rate: Option<f64>,
    /// Let --rate rise or fall evenly to this within the measured time.
    #[arg(long, requires = "rate", value_name = "RATE")]
    ramp_to: Option<f64>,
    /// A login storm: every known user comes back once within this many seconds. 0: all at once.
    #[arg(long, value_name = "SECONDS", conflicts_with_all = ["rate", "lookups", "new_users"])]
    storm: Option<f64>,
    /// Known users, chosen at random [default: 100000, or all in --accounts; with --watch as many as have the connections].
    #[arg(long)]
    users: Option<u32>,
    /// Choose known users by Zipf's law with this exponent, not uniformly.
    #[arg(long, value_name = "EXPONENT")]
    zipf: Option<f64>,
    /// Share of logins of users never seen before, 0 to 1.
    #[arg(long, default_value_t = 0.0)]
    new_share: f64,
    /// New users only, numbered from this.
    #[arg(long, value_name = "FIRST", conflicts_with = "users")]
    new_users: Option<u32>,
    /// The known users are known to the director already: do not log all of them in first. With
    /// mail sessions that is done only before a storm with --tls-resume, for the tickets.
    #[arg(long)]
    no_preload: bool,
    /// User names begin with this.
    #[arg(long, default_value = "user")]
    prefix: String,
    /// User names end with this, such as @example.com.
    #[arg(long, default_value = "")]
    suffix: String,
    /// Every user's password; an n in braces stands for the user's number. Others on this machine can see
    /// it: real passwords belong in --accounts.
    #[arg(long, default_value = "pw", hide_default_value = true)]
    password: String,
    /// Users and passwords from this file: lines of NAME:PASSWORD.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["suffix", "password", "new_users"])]
    accounts: Option<PathBuf>,
    /// One of several generators: log in only this part of the users, such as 2/3 for the second of three.
    #[arg(long, value_name = "NUMBER/OF")]
    share: Option<Share>,
    /// Begin at this time, in seconds since 1970, as several generators should: $(date -d '1 min' +%s).
    #[arg(long, value_name = "TIME")]
    start_at: Option<u64>,
    /// Share of logins with a wrong password, which must be refused, 0 to 1.
    #[arg(long, default_value_t = 0.0)]
    wrong_password_share: f64,
    /// Retries of a login after a temporary failure.
    #[arg(long, default_value_t = 0)]
    retries: u8,
    /// Seconds before the first retry; doubled for each retry, with 50 % jitter.
    #[arg(long, default_value_t = 1.0)]
    backoff: f64,
    /// The wait between tries grows no longer than this many seconds.
    #[arg(long, default_value_t = 30.0)]
    backoff_max: f64,
    /// Seed of the choice of users.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Measured time.
    #[arg(long, default_value_t = 5.0)]
    seconds: f64,
    /// Measured lookups, instead of a time.
    #[arg(long, conflicts_with = "seconds")]
    lookups: Option<u64>,
    /// Unmeasured seconds before.
    #[arg(long, default_value_t = 0.5)]
    warm_up: f64,
    /// The whole run ends after this many seconds at the latest.
    #[arg(long, default_value_t = 600.0)]
    time_limit: f64,
    /// Give up after this many seconds without any reply.
    #[arg(long, default_value_t = 65.0)]
    reply_timeout: f64,
    /// Measure CPU time and memory of this process, with its children. Can be repeated; several are
    /// summed.
    #[arg(long = "pid", value_name = "PID")]
    pids: Vec<u32>,
    /// Threads that share the logins and the connections. Several are pinned, each to a CPU of its own.
    #[arg(long, default_value_t = 1)]
    threads: u32,
    /// Pin the generator to this CPU, and its further threads to the next ones.
    #[arg(long, value_name = "CPU")]
    pin: Option<usize>,
    /// Open loop: sleep between logins, which may come a millisecond or two late by it, and leave the CPU to others. For
    /// long runs.
    #[arg(long)]
    relaxed: bool,
    /// Keep latencies for each interval of this many seconds.
    #[arg(long, default_value_t = 1.0)]
    interval: f64,
    /// The run has failed if this holds, such as 'p99>5ms', 'rate<2000', 'lost>0' or 'pause>100ms'; with --recovery
    /// also 'outage-p99>5s', 'hit>1000' or 'never-back>0'; in a mixed day 'delivery-p99>1s' or 'notice-p99>2s'.
    /// Can be repeated.
    #[arg(long, value_name = "CONDITION")]
    pub(super) fail_if: Vec<FailIf>,
    /// Log in from this address of this machine, or from those of a network such as 10.3.0.0/24; with several, in turn.
    /// Dovecot delays and limits logins by address.
    #[arg(long = "source", value_name = "ADDRESS", value_parser = network)]
    sources: Vec<IpNet>,
    /// Write the result to this file as well, as JSON.
    #[arg(long, value_name = "FILE")]
    pub(super) json: Option<PathBuf>,
    /// Write the latencies to this file as a percentile distribution of HdrHistogram.
    #[arg(long, value_name = "FILE")]
    pub(super) hgrm: Option<PathBuf>,
    /// Write the latencies to this file as an interval log of HdrHistogram.
    #[arg(long, value_name = "FILE")]
    pub(super) hlog: Option<PathBuf>,
    /// Write the pauses of chatty and fetching sessions to this file, in the format of --hgrm.
    #[arg(long, value_name = "FILE")]
    pub(super) pause_hgrm: Option<PathBuf>,
    /// Write each phase of a login, each command and the time without service into this directory, in the format of --hgrm.
    #[arg(long, value_name = "DIRECTORY")]
    pub(super) hgrm_dir: Option<PathBuf>,
    /// Draw the latencies into this file, .svg or .png.
    #[cfg(feature = "pictures")]
    #[arg(long, value_name = "FILE")]
    pub(super) picture: Option<PathBuf>,
    #[command(flatten, next_help_heading = "Session options")]
    session: SessionArgs,
    #[command(flatten, next_help_heading = "Delivery options")]
    mail: MailArgs,
    #[command(flatten, next_help_heading = "Director options")]
    director: DirectorArgs,
}

/// What is sent to targets of LMTP and submission.
#[derive(Args)]
struct MailArgs {
    /// Bytes of a mail. Several sizes are used in turn.
    #[arg(long, value_name = "BYTES,BYTES", value_delimiter = ',', default_values_t = Mail::default().sizes)]
    mail_size: Vec<u32>,
    /// Recipients of each mail, all from --accounts.
    #[arg(long, value_name = "COUNT", default_value_t = 1)]
    recipients: u32,
    /// A mail gets this long for its acknowledgement, and the last one as long again to appear.
    #[arg(long, value_name = "SECONDS", default_value_t = Mail::default().timeout.as_secs_f64())]
    mail_timeout: f64,
    /// Mixed day: mails per second while the sessions are watched.
    #[arg(long, value_name = "RATE")]
    mail_rate: Option<f64>,
    /// Mixed day: deliveries at a time.
    #[arg(long, value_name = "COUNT", default_value_t = Mail::default().senders)]
    senders: u32,
    /// Mixed day: delete the mails of this run afterwards, and no others.
    #[arg(long)]
    delete: bool,
}

impl MailArgs {
    fn mail(&self) -> Result<Mail, Error> {
        Ok(Mail {
            sizes: self.mail_size.clone(),
            recipients: self.recipients,
            timeout: seconds("--mail-timeout", self.mail_timeout)?,
            rate: self.mail_rate,
            senders: self.senders,
            deletes: self.delete,
        })
    }
}

/// How a director's sockets are driven.
#[derive(Args)]
struct DirectorArgs {
    /// Requests in flight on each connection [default: 32; open loop: 1024, as a limit].
    #[arg(long)]
    in_flight: Option<u32>,
    /// Handshake, one request, close. Mail sessions are always so.
    #[arg(long)]
    connection_per_login: bool,
    /// Take any user= in replies: auth gives users other names than they log in with.
    #[arg(long)]
    any_reply_user: bool,
    /// Do not expect a host in replies: the target is a plain relay.
    #[arg(long)]
    no_host: bool,
    #[command(flatten)]
    stub: Stub,
}

/// What is done in mail sessions.
#[derive(Args)]
struct SessionArgs {
    /// Sessions of each user in a storm, at different targets.
    #[arg(long, value_name = "COUNT", default_value_t = 1)]
    devices: u32,
    /// Only log in, and do not open INBOX: the storage stays out of the measurement.
    #[arg(long, conflicts_with_all = ["mail_rate", "fetching"])]
    no_mailbox: bool,
    /// Hold each session for this many seconds, in IMAP in IDLE.
    #[arg(long, default_value_t = 0.0)]
    hold: f64,
    /// The sessions of --storm stay. Watch them for this many seconds after the last login, and count those that
    /// are lost.
    #[arg(long, value_name = "SECONDS", conflicts_with = "hold")]
    watch: Option<f64>,
    /// Run this shell command after half of --watch, such as an upgrade of the proxy.
    #[arg(long, value_name = "COMMAND")]
    exec: Option<String>,
    /// Measure how long each user is without service. Watched sessions all send commands, and come back when they
    /// are lost. Users may change their backend.
    #[arg(long)]
    recovery: bool,
    /// With --recovery: a user who waits this many seconds for an answer was without service, also if it comes.
    #[arg(
        long,
        value_name = "SECONDS",
        default_value_t = 2.0,
        requires = "recovery"
    )]
    slow_after: f64,
    /// This many of the connections send NOOP while they are held.
    #[arg(long, value_name = "COUNT", default_value_t = 0)]
    chatty: u32,
    /// This many of the connections fetch the first message of INBOX again and again while they are held.
    #[arg(long, value_name = "COUNT", default_value_t = 0)]
    fetching: u32,
    /// Seconds from one command of a chatty or fetching session to its next.
    #[arg(long, value_name = "SECONDS", default_value_t = 1.0)]
    command_every: f64,
    /// A client waits this many seconds at most until it is logged in, or for an answer after that.
    #[arg(long, default_value_t = 60.0)]
    login_timeout: f64,
    /// Backends give their address after this text, in the reply to the login or to ID or
    /// CAPA. Without it the same-user-same-backend check cannot be made.
    #[arg(long, value_name = "TEXT")]
    backend_mark: Option<String>,
    /// TLS: trust the certificates in this file (PEM).
    #[arg(long, value_name = "FILE", conflicts_with = "tls_any")]
    tls_ca: Option<PathBuf>,
    /// TLS: trust any certificate.
    #[arg(long)]
    tls_any: bool,
    /// TLS: the server's name, if it is not the target's.
    #[arg(long, value_name = "NAME")]
    tls_name: Option<String>,
    /// TLS: resume sessions with the tickets of earlier logins, from any target.
    #[arg(long)]
    tls_resume: bool,
}

impl SessionArgs {
    fn session(&self, is_mail: bool) -> Result<Session, Error> {
        Ok(Session {
            hold: seconds("--hold", self.hold)?,
            login_timeout: seconds("--login-timeout", self.login_timeout)?,
            backend_mark: self.backend_mark.clone(),
            tls_ca: self.tls_ca.clone(),
            tls_any: self.tls_any,
            tls_name: self.tls_name.clone(),
            opens_mailbox: is_mail && !self.no_mailbox,
            tls_resume: self.tls_resume,
            chatty: self.chatty,
            fetching: self.fetching,
            command_every: seconds("--command-every", self.command_every)?,
            watch: self.watch.map(|it| seconds("--watch", it)).transpose()?,
            exec: self.exec.clone(),
            recovery: self
                .recovery
                .then_some(seconds("--slow-after", self.slow_after)?),
        })
    }
}

impl Stub {
    pub(super) fn config(self) -> StubConfig {
        StubConfig {
            login: self.auth_stub,
            userdb: self.userdb_stub,
            minor: self.auth_minor,
            fields: self.auth_field,
            tags: self.tags,
            fail_share: self.fail_share,
        }
    }

    /// What auth is to say in a run, if that is the generator's business. What would be said by nobody is
    /// an error: the run would not be the one that was asked for.
    fn for_targets(self, targets: &[Target]) -> Result<Option<StubConfig>, Error> {
        let config = self.config();
        let wishes = [
            ("--tags", !config.tags.is_empty()),
            ("--fail-share", config.fail_share != 0.0),
            ("--auth-field", !config.fields.is_empty()),
        ];
        let wish = wishes.into_iter().find(|(_, given)| *given);
        let serves = config.login.is_some() || config.userdb.is_some();
        let speaks = |target: &Target| matches!(target, Target::Authreply(_));
        match wish {
            Some((setting, _)) if !serves && !targets.iter().all(speaks) => Err(Error::Plan {
                setting,
                problem: "the generator does not act as auth in this run".to_owned(),
                right: "give --auth-stub or --userdb-stub too, or only authreply targets",
            }),
            _ => Ok((serves || wish.is_some()).then_some(config)),
        }
    }
}

impl Run {
    /// The plan that the options ask for.
    pub(super) fn plan(&self) -> Result<Plan, Error> {
        let first = self.targets.first().ok_or_else(|| Error::Plan {
            setting: "--target",
            problem: "there is none".to_owned(),
            right: "at least one",
        })?;
        if !self.session.recovery && self.fail_if.iter().any(FailIf::needs_recovery) {
            return Err(Error::Plan {
                setting: "--fail-if",
                problem: "this run does not measure recovery".to_owned(),
                right: "with --recovery",
            });
        }
        let defaults = Plan::new(first.clone());
        let lifetime = if self.director.connection_per_login || defaults.is_mail() {
            Connections::PerLogin
        } else {
            Connections::Kept
        };
        let load = self.load()?;
        let in_flight = match (lifetime, load) {
            (Connections::PerLogin, _) => 1,
            (Connections::Kept, Load::Closed) => 32,
            (Connections::Kept, _) => IN_FLIGHT_OPEN,
        };
        let accounts = match (
            self.accounts.as_deref().map(Accounts::read).transpose()?,
            self.share,
        ) {
            (Some(all), Some(share)) => Some(all.share(share)?),
            (all, _) => all,
        };
        let known = self.known(accounts.as_ref(), defaults.is_mail());
        let time = seconds("--seconds", self.seconds)?;
        Ok(Plan {
            targets: self.targets.clone(),
            sources: self.source_addresses(),
            threads: self.threads,
            stub_auth: self.director.stub.clone().for_targets(&self.targets)?,
            connections: self.connections,
            in_flight: self.director.in_flight.unwrap_or(in_flight),
            load,
            lifetime,
            users: self.new_users.map_or(known, |first| Users::New { first }),
            prefix: self.prefix.clone(),
            suffix: self.suffix.clone(),
            share: self.share,
            password: self.password.clone(),
            accounts,
            popularity: self
                .zipf
                .map_or(Popularity::Uniform, |exponent| Popularity::Zipf {
                    exponent,
                }),
            new_share: self.new_share,
            wrong_share: self.wrong_password_share,
            any_reply_user: self.director.any_reply_user,
            retry: Retry {
                times: self.retries,
                first: seconds("--backoff", self.backoff)?,
                longest: seconds("--backoff-max", self.backoff_max)?,
            },
            session: self.session.session(defaults.is_mail())?,
            mail: self.mail.mail()?,
            devices: self.session.devices,
            seed: self.seed,
            amount: self.lookups.map_or(Amount::Time(time), Amount::Lookups),
            warm_up: seconds("--warm-up", self.warm_up)?,
            time_limit: seconds("--time-limit", self.time_limit)?,
            reply_timeout: seconds("--reply-timeout", self.reply_timeout)?,
            pids: self.pids.clone(),
            pin: self.pin,
            relaxed: self.relaxed,
            interval: seconds("--interval", self.interval)?,
            expect_host: !self.director.no_host,
        })
    }

    /// Waits for `--start-at`.
    pub(super) fn wait_for_start(&self) -> Result<(), Error> {
        let Some(seconds) = self.start_at else {
            return Ok(());
        };
        let left =
            loadgen::time_until(Duration::from_secs(seconds)).filter(|left| *left <= LATEST_START);
        std::thread::sleep(left.ok_or_else(|| Error::Plan {
            setting: "--start-at",
            problem: "that time has passed, or is over an hour away".to_owned(),
            right: "seconds since 1970, as in $(date -d '1 min' +%s)",
        })?);
        Ok(())
    }

    /// The plan of the first run of a search.
    pub(super) fn plan_of_search(&self) -> Result<Plan, Error> {
        let mut plan = self.plan()?;
        if plan.load == Load::Closed && !plan.is_mixed_day() {
            plan.load = Load::Open { rate: FIRST_RATE };
            if plan.lifetime == Connections::Kept && self.director.in_flight.is_none() {
                plan.in_flight = IN_FLIGHT_OPEN;
            }
        }
        Ok(plan)
    }

    /// A connection keeps its address, so a network gives no more addresses than there are connections.
    fn source_addresses(&self) -> Vec<IpAddr> {
        let most = self.connections.min(MAX_CONNECTIONS) as usize;
        self.sources
            .iter()
            .flat_map(|network| network.hosts().take(most))
            .collect()
    }

    fn known(&self, accounts: Option<&Accounts>, is_mail: bool) -> Users {
        let all = match self.session.watch {
            Some(_) => self.connections / self.session.devices.max(1),
            None => accounts.map_or(100_000, |list| list.len() as u32),
        };
        let needs_tickets = self.session.tls_resume && self.storm.is_some();
        Users::Known {
            count: self.users.unwrap_or(all),
            preload: !self.no_preload && (!is_mail || needs_tickets),
        }
    }

    fn load(&self) -> Result<Load, Error> {
        Ok(match (self.storm, self.rate, self.ramp_to) {
            (Some(within), ..) => Load::Storm {
                within: seconds("--storm", within)?,
            },
            (None, Some(from), Some(to)) => Load::Ramp { from, to },
            (None, Some(rate), None) => Load::Open { rate },
            (None, None, _) => Load::Closed,
        })
    }
}

/// An address, or a network in CIDR notation.
fn network(text: &str) -> Result<IpNet, &'static str> {
    let parsed = text
        .parse()
        .or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
    parsed.map_err(|_| "expected an address, or a network such as 10.3.0.0/24")
}

pub(super) fn seconds(setting: &'static str, value: f64) -> Result<Duration, Error> {
    let time = Duration::try_from_secs_f64(value)
        .ok()
        .filter(|time| time.as_secs() <= 86_400);
    time.ok_or_else(|| Error::Plan {
        setting,
        problem: format!("{value} seconds"),
        right: "from 0 to 86400",
    })
}
