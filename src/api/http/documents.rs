//! The documents that only the HTTP interface has; the others are [`crate::documents`].

use hdrhistogram::Histogram;
use schemars::JsonSchema;
use serde::Serialize;

use super::events::Event;
use super::history::Sample;
use super::logins::Logins;
use super::problem::Problem;
use crate::Response;
use crate::documents::{Backend, Drain, MailSession, Mapped, UserLocation, Why};
use homing_core::DelayReason;
use homing_core::lookup::Socket;
use homing_core::stats::{LoginTimes, Stats};
use homing_wire::admin::{FailureRow, HealthRow, Peer};
use homing_wire::name_text::Named;

/// The body of a successful response.
pub struct Document {
    /// JSON text, since a `Value` would sort the fields.
    pub json: String,
    /// The change goes on after the response, whose status is 202.
    pub is_under_way: bool,
}

impl Document {
    /// A document with the status 200.
    pub fn new(content: &impl Serialize) -> Result<Document, Problem> {
        let json = serde_json::to_string(&Named(content))
            .map_err(|error| Problem::proxy(format!("a document cannot be written: {error}")))?;
        Ok(Document {
            json,
            is_under_way: false,
        })
    }

    /// The document of a change, or the problem if `reply` rejects it. `subject`: what was to be changed.
    pub(crate) fn of_change(
        content: &impl Serialize,
        reply: &Response,
        subject: &str,
    ) -> Result<Document, Problem> {
        Problem::check(reply, subject)?;
        Ok(Document {
            is_under_way: *reply == Response::UnderWay,
            ..Document::new(content)?
        })
    }
}

/// How this proxy and its ring are.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Status {
    /// Whether everybody can log in.
    pub logins: Logins,
    /// The version of the program.
    pub version: &'static str,
    /// The commit from which the program was built.
    pub commit: &'static str,
    /// When the process began to serve, seconds since 1970.
    pub started: u64,
    /// What the caller may do: `read` or `admin`.
    pub role: &'static str,
    /// The ring was complete at least once since the start.
    pub handshaked: bool,
    /// All proxies agree on the backends.
    pub synced: bool,
    /// When that last changed, seconds since 1970.
    pub sync_since: Option<u64>,
    /// There is no other proxy to ask.
    pub alone: bool,
    /// Users that are known.
    pub users: u64,
    /// Backends in the list.
    pub backends: usize,
    /// How many backends are down.
    pub backends_down: usize,
    /// Connections of login processes and the like.
    pub connections: usize,
    /// Sessions of mail clients at Homing itself; null: it has no listener for them.
    pub mail_sessions: Option<usize>,
    /// Connections of mail clients, with or without a login, some seconds ago at most; null as above.
    pub mail_connections: Option<usize>,
    /// Why `/readyz` fails: `starting`, `waiting`, `left`, `stopping`, `refused`, `fenced` or `isolated`;
    /// null: it succeeds.
    pub not_ready: Option<&'static str>,
    /// Whether mail clients are accepted; false after `homing proxy drain`; null: there is no listener for them.
    pub mail_accepts: Option<bool>,
    /// The number of the last event; 0: there was none.
    pub last_event: u64,
}

/// Declares lists that come in parts, each with its item and the order of the items.
macro_rules! paged_lists {
    ($($(#[$doc:meta])* $name:ident($item:ty): $order:literal;)*) => {$(
        $(#[$doc])*
        #[derive(Clone, Debug, Serialize, JsonSchema)]
        pub struct $name {
            #[doc = $order]
            pub items: Vec<$item>,
            /// Where the next part begins, as `cursor`; null: this is the last one.
            pub next: Option<String>,
        }
    )*};
}

paged_lists! {
    /// A part of the list of backends.
    Backends(Backend): "In the order of addresses.";
    /// What checks say of backends.
    HealthRows(HealthRow): "By backend, and in the order of the configured checks.";
    /// A part of the user table.
    Users(Mapped): "In the order of tags and hashes.";
    /// Sessions of mail clients at this Homing.
    MailSessions(MailSession): "The oldest first.";
    /// The proxies of the ring.
    Directors(Peer): "Each connection, and each proxy without one.";
    /// Backends that are being drained, or are drained.
    Drains(Drain): "In the order of addresses.";
}

/// Where a user is, under each tag.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct UserPlaces {
    /// The login name.
    pub user: String,
    /// The user's hash.
    pub hash: u32,
    /// Under each tag that was asked for.
    pub places: Vec<UserLocation>,
}

/// Why a user is where it is, under each tag.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Whys {
    /// Under the tags where it is known, or else under all.
    pub items: Vec<Why>,
}

/// Logins that have failed at this proxy.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Failures {
    /// Faults of the tier first, then rejected users; of both the newest first.
    pub items: Vec<FailureRow>,
}

/// The last things that happened.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Happened {
    /// The events, oldest first.
    pub items: Vec<Event>,
    /// The number of the last event that there was.
    pub last: u64,
}

/// What the dashboard draws.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Live {
    /// Seconds from one sample to the next.
    pub step: u64,
    /// Upper ends of the bands of latency in microseconds; one band more has all that is above.
    pub bands_us: Vec<u64>,
    /// The samples, oldest first.
    pub samples: Vec<Sample>,
}

/// Where the user with a hash is, and who that may be.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Hash {
    /// The hash.
    pub hash: u32,
    /// Under each tag that was asked for.
    pub places: Vec<UserLocation>,
    /// Login names with this hash, a part of them, as auth lists them; null: they were not asked for.
    pub names: Option<Vec<String>>,
    /// Where the next part of the names begins, as `cursor`; null: this is the last one.
    pub next: Option<String>,
}

/// How long lookups, logins and deliveries took.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Histograms {
    /// Lookups that did not wait, by socket.
    pub latency: Vec<Quantiles>,
    /// Lookups that waited, by the reason.
    pub delay: Vec<Quantiles>,
    /// Successful logins at Homing's own proxy, by protocol: from the password to the backend's OK.
    pub logins: Vec<Quantiles>,
    /// The time of logins in Homing's queues, by protocol, without the delays for wrong passwords.
    pub queues: Vec<Quantiles>,
    /// Acknowledged deliveries, for each recipient: from RCPT to the backend's reply to the message.
    pub deliveries: Vec<Quantiles>,
}

impl Histograms {
    /// The histograms of one serving core or of all. `counts`: whether every step is told.
    pub fn of(
        stats: &Stats,
        logins: &LoginTimes,
        queued: &LoginTimes,
        deliveries: Option<&Histogram<u64>>,
        counts: bool,
    ) -> Histograms {
        let latency = Socket::ALL.iter().zip(&stats.latency);
        let delay = DelayReason::ALL.iter().zip(&stats.delay);
        let by_protocol = |times: &LoginTimes| {
            times
                .iter()
                .map(|(protocol, histogram)| {
                    Quantiles::of((*protocol).to_owned(), histogram, counts)
                })
                .collect()
        };
        Histograms {
            logins: by_protocol(logins),
            queues: by_protocol(queued),
            deliveries: Vec::from_iter(
                deliveries.map(|times| Quantiles::of("lmtp".to_owned(), times, counts)),
            ),
            latency: latency
                .map(|(of, it)| Quantiles::of(of.name().to_owned(), it, counts))
                .collect(),
            delay: delay
                .map(|(of, it)| Quantiles::of(of.to_string(), it, counts))
                .collect(),
        }
    }
}

/// A distribution of times since the start.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Quantiles {
    /// Which lookups, logins or deliveries.
    pub of: String,
    /// How many there were.
    pub count: u64,
    /// The mean in microseconds; 0 where there were none.
    pub mean_us: f64,
    /// The median, in microseconds.
    pub p50_us: u64,
    /// The 90th percentile, in microseconds.
    pub p90_us: u64,
    /// The 99th percentile, in microseconds.
    pub p99_us: u64,
    /// 999 of a thousand.
    pub p999_us: u64,
    /// The longest time.
    pub max_us: u64,
    /// Where they were asked for: pairs of a time in nanoseconds and how many took at most that, and more than the
    /// time before.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub counts: Option<Vec<(u64, u64)>>,
}

impl Quantiles {
    fn of(of: String, histogram: &Histogram<u64>, counts: bool) -> Quantiles {
        let steps = histogram.iter_recorded();
        let steps = steps.map(|it| (it.value_iterated_to(), it.count_since_last_iteration()));
        let at = |quantile| histogram.value_at_quantile(quantile) / 1000;
        Quantiles {
            of,
            count: histogram.len(),
            mean_us: histogram.mean() / 1000.0,
            p50_us: at(0.5),
            p90_us: at(0.9),
            p99_us: at(0.99),
            p999_us: at(0.999),
            max_us: histogram.max() / 1000,
            counts: counts.then(|| steps.collect()),
        }
    }
}

/// The settings in force.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct SettingsList {
    /// The settings, in the order of the reference.
    pub items: Vec<Setting>,
}

/// One setting.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Setting {
    /// The setting's key in the configuration file.
    pub name: &'static str,
    /// The setting's value, as it would be written; empty for none.
    pub value: String,
    /// The setting's default, as it would be written; empty for none.
    pub default: &'static str,
    /// When a change takes effect.
    pub reload: &'static str,
    /// What the setting governs.
    pub about: &'static str,
}
