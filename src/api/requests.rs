//! The typed requests of operators, each with its reply and its HTTP route.
//!
//! A request is declared here and nowhere else. The table makes its route, its OpenAPI operation and its form on the
//! admin socket (`HOMING-REQUEST`). A request of one step needs a [`Handle`] in the daemon. A request of several steps
//! implements [`Operation`].

use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::attacks::{Attacks, ListAttacks};
use crate::dump::Dump;
use crate::home_records::{ChangeHomes, HomeList, InitHomes, ListHomes};
use crate::homes::{ChangeSuspension, HomesReport, ListSuspensions, RingHomes, Suspensions};
use crate::http::documents::{UserPlaces, Whys};
use crate::http::routes::{Answers, CURSOR, LIMIT, Method, Route, TAG, schema};
use crate::http::{Arguments, Document, Problem};
use crate::move_rates::{MoveRates, ShowMoveRates};
use crate::names::{ListNames, Names};
use crate::operator::backends::{BackendChange, ChangeBackend, Done, NewBackend, NewWeight};
use crate::operator::disable::DisableBackends;
use crate::operator::drain::DrainBody;
use crate::operator::flush::{FlushOptions, FlushUsers, Flushed};
use crate::operator::homes::{ChangeHome, InitTierHomes, PruneHomes};
use crate::operator::places::LocateUser;
use crate::operator::plan::PlanChange;
use crate::operator::restore::{DumpBackends, RestoreBackends};
use crate::operator::ring::{ChangeProxy, ChangedProxy, ListRing};
use crate::operator::suspensions::{ResumeUser, SuspendRequest, SuspendUser, SuspensionChanged};
use crate::operator::table::operations;
use crate::operator::user_summary::{ShowUser, UserSummary};
use crate::operator::users::{KickBody, KickUser, Kicked, MoveBody, MoveUser, Moved};
use crate::operator::why::ExplainUser;
use crate::operator::{Conversation, Operation};
use crate::outcome::Outcome;
use crate::probe::{ProbeBackend, ProbeDoveadm, ProbedPorts};
use crate::process::{ProcessStatus, Reload, ShowProcess, Upgrade};
use crate::ring_report::RingReport;
use crate::sandbox::{Sandbox, ShowSandbox};
use crate::test_login::{ExpectTestLogin, FindTestSession, TestLogin, TestSession};
use crate::tier::{
    ListTierEvents, ListTierSettings, ReadTrace, ShowTier, StartTrace, TierEvents, TierReport,
    TierSettings, TraceReport, TraceStarted,
};
use crate::user_tag::{FindTag, UserTag};
use crate::verdict::{ShowVerdict, Verdict};
use homing_wire::admin::{BanRow, Network};
use homing_wire::copy::{CopyStarted, CopyStatus, ShowCopy, StartCopy, StartListing};
use homing_wire::identity::BackendId;
use homing_wire::name_text::Named;

/// A request, and the type of its reply.
pub trait TypedRequest: JsonSchema + Into<ApiRequest> {
    /// What the caller gets on success.
    type Reply: Serialize + DeserializeOwned + JsonSchema;
}

/// The one handler of a request. All interfaces reach it.
pub trait Handle<R: TypedRequest> {
    /// Carries out the request, or returns the work that is left for the ring or the user map. It never waits.
    ///
    /// # Errors
    /// The request was refused, or has failed.
    fn handle(&self, request: R) -> Handled<R::Reply>;
}

/// What a handler returns.
pub type Handled<Reply> = Result<Outcome<Reply>, ApiError>;

/// A reply as JSON, or the reason why there is none.
pub type ApiResult = Result<Value, ApiError>;

macro_rules! requests {
    ($($name:ident -> $reply:ty: $method:ident $path:literal $(? $query:expr)?, $about:literal;)*) => {
        /// Any request. In JSON it is an object with one member, which has the name of the request.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum ApiRequest {
            $(#[doc = $about] $name($name),)*
        }

        $(impl TypedRequest for $name {
            type Reply = $reply;
        }

        impl From<$name> for ApiRequest {
            fn from(request: $name) -> ApiRequest {
                ApiRequest::$name(request)
            }
        })*

        impl ApiRequest {
            /// The method of its HTTP route.
            fn method(&self) -> Method {
                match self {
                    $(ApiRequest::$name(_) => Method::$method,)*
                }
            }

            /// The reply to this request for an operator. Its type says which fields are ids, and those get names.
            ///
            /// # Errors
            /// The JSON is the reply to another request.
            pub fn named_reply(&self, reply: Value) -> serde_json::Result<Value> {
                match self {
                    $(ApiRequest::$name(_) => serde_json::to_value(Named(serde_json::from_value::<$reply>(reply)?)),)*
                }
            }

            /// Calls the handler of the request.
            ///
            /// # Errors
            /// The errors of the handler.
            pub fn dispatch<H: $(Handle<$name> +)*>(self, handlers: &H) -> Handled<Value> {
                match self {
                    $(ApiRequest::$name(request) => handlers.handle(request).map(Outcome::into_json),)*
                }
            }
        }

        /// The route of each request.
        pub static REQUEST_ROUTES: &[Route] = &[$(
            Route::of_request::<$name>(stringify!($name), Method::$method, $path, $about)$(.query(&$query))?,
        )*];
    };
}

// Requests of one step.
requests! {
    ListBans -> Bans: Get "/api/v1/bans" ? [LIMIT, CURSOR, NEWEST],
        "The networks that are banned in this ring.";
    AddBan -> Completed: Put "/api/v1/bans/{network}",
        "Bans an address or a network at all proxies of the ring, or changes the duration of a ban.";
    EndBan -> BanEnded: Delete "/api/v1/bans/{network}",
        "Ends a ban at all proxies of the ring.";
    ListAttacks -> Attacks: Get "/api/v1/attacks" ? [USER, LIMIT, CURSOR, NEWEST],
        "The accounts under a brute force attack, at any proxy of the ring.";
    Leave -> Completed: Post "/api/v1/leave",
        "Closes the mail listeners of this proxy. It stays in the ring.";
    Join -> Completed: Post "/api/v1/join",
        "Opens the mail listeners of this proxy again.";
    ShowSandbox -> Sandbox: Get "/api/v1/sandbox",
        "The layers of the sandbox that are in force in this process, and why the others are not.";
    ShowMoveRates -> MoveRates: Get "/api/v1/move-rates",
        "How many users a second the tier can move now, by drains and rebalances.";
    ListNames -> Names: Get "/api/v1/names",
        "The DNS names of the named backends and proxies that this proxy has seen.";
    ShowUserMap -> UserMapStatus: Get "/api/v1/user-map",
        "The user map that is in force at this proxy, and why a newer one was rejected.";
    ReloadUserMap -> UserMapStatus: Post "/api/v1/user-map/reload",
        "Reads the file of user_map again if it has changed. It does not wait: ask until is_loading is false.";
    FindTag -> UserTag: Get "/api/v1/users/{user}/tag",
        "The tag that this proxy's user_map gives a user, and whether the user is suspended.";
    HashUser -> HashedUser: Get "/api/v1/users/{user}/hash",
        "The hash of a login name, by the configuration in force at this proxy.";
    Failback -> Completed: Post "/api/v1/tags/{tag}/failback",
        "Gives a tag that has failed over back to its primaries. Their copy of the mail must be current.";
    Failover -> Completed: Post "/api/v1/tags/{tag}/failover",
        "Gives a tag to its standby. All sessions at its primaries end before one begins there.";
    OverruleFence -> Completed: Post "/api/v1/backends/{address}/overrule",
        "Lets users leave a backend without evidence that their processes are gone. A backend that does not answer must be unable to write.";
    ProbeBackend -> ProbedPorts: Post "/api/v1/backends/{address}/probe",
        "Connects to a backend as logins would, and sends no password. It need not be listed, so this needs an admin token.";
    ProbeDoveadm -> ProbedPorts: Post "/api/v1/doveadm/probe",
        "Logs in at the doveadm port of each backend in service.";
    RingSessions -> RingReport: Get "/api/v1/ring/sessions" ? [USER, BACKEND, LIMIT_EACH],
        "Sessions of mail clients at all proxies of the ring. Names the proxies that have not responded within 3 s.";
    RingWhy -> RingReport: Get "/api/v1/ring/why" ? [USER, LOCAL],
        "The last failed logins at all proxies of the ring; with a user, also the user's sessions and deliveries.";
    ListSuspensions -> Suspensions: Get "/api/v1/suspensions" ? [USER, LIMIT, CURSOR, NEWEST],
        "The users that are suspended.";
    ChangeSuspension -> Completed: Patch "/api/v1/suspensions/{user}",
        "Suspends or resumes a user, if the present reason is the expected one. Waits for no confirmation.";
    RingHomes -> HomesReport: Post "/api/v1/ring/homes",
        "The tag, backend, suspension and sessions of some users, as each proxy of the ring sees them.";
    ListHomes -> HomeList: Get "/api/v1/homes" ? [CURSOR],
        "The home records, which win over user_map.";
    ChangeHomes -> Completed: Post "/api/v1/homes",
        "Sets or removes the home records of users who are suspended, or whose home stays. Waits for no confirmation.";
    InitHomes -> Completed: Post "/api/v1/homes/init",
        "Initialises the home records, so that user_map may require them. Waits for no confirmation.";
    StartCopy -> CopyStarted: Post "/api/v1/copies",
        "Begins a step of a user's migration at the doveadm ports of two backends. It does not wait.";
    StartListing -> CopyStarted: Post "/api/v1/backends/{address}/listing",
        "Begins to list the users of a backend's userdb, through its doveadm port. It does not wait.";
    ShowCopy -> CopyStatus: Get "/api/v1/copies/{id}" ? [CURSOR],
        "The state and the result of a step or a listing. A result is kept for a minute.";
    NameDirector -> Completed: Post "/api/v1/ring/names",
        "Tells the ring the DNS name behind a proxy's id, for DIRECTOR-ADD. Adding name:HOST does that by itself.";
    ShowVerdict -> Verdict: Get "/api/v1/verdict",
        "Whether the users of the whole tier can log in and get their mail, and what is at fault if not.";
    ShowTier -> TierReport: Get "/api/v1/tier" ? [LOCAL],
        "All proxies, the traffic of each backend, the heaviest users and clients, and the last failures and deliveries.";
    ListTierEvents -> TierEvents: Get "/api/v1/tier/events" ? [LOCAL],
        "The latest events of all proxies.";
    ListTierSettings -> TierSettings: Get "/api/v1/tier/settings" ? [LOCAL],
        "The configuration in force at all proxies.";
    StartTrace -> TraceStarted: Post "/api/v1/users/{user}/trace",
        "Begins to trace a user's dialogues at all proxies.";
    ReadTrace -> TraceReport: Post "/api/v1/traces/{id}/read",
        "The lines of a trace since its last read. A trace ends if it is not read for 8 s.";
    ExpectTestLogin -> TestLogin: Post "/api/v1/test-logins",
        "Announces a connection to a mail listener of this proxy. It gets a documentation address as its client.";
    FindTestSession -> TestSession: Post "/api/v1/test-logins/session",
        "The session that an announced connection has become. It searches all sessions, so it needs an admin token.";
    ShowProcess -> ProcessStatus: Get "/api/v1/process",
        "The process that serves, and the results of its last reload and upgrade.";
    Reload -> ProcessStatus: Post "/api/v1/reload",
        "Makes this proxy read its configuration again. It does not wait: ask for the process.";
    Upgrade -> ProcessStatus: Post "/api/v1/upgrade",
        "Lets the installed program take over from this process. It does not wait: ask for the process.";
}

/// Makes an operation of an HTTP request.
pub type ReadOperation = fn(&Arguments) -> Result<AnyOperation, Problem>;

// Requests of several steps.
operations! {
    ChangeBackend -> Done {
        BackendAdd: Put "/api/v1/backends/{address}", ChangeBackend::read_add,
            "Adds a backend that passes a probe, or changes its weight. Responds when all proxies know.",
            .body(schema::<NewBackend>);
        BackendUpdate: Patch "/api/v1/backends/{address}", ChangeBackend::read_weight,
            "Changes the weight of a known backend.",
            .body(schema::<NewWeight>);
        BackendRemove: Delete "/api/v1/backends/{address}", |args| ChangeBackend::read(args, BackendChange::MoveAndRemove),
            "Disables a backend, moves its users, and removes it. Fails while users are left.";
        BackendUp: Post "/api/v1/backends/{address}/up",
            |args| ChangeBackend::read(args, BackendChange::Up { release: false }),
            "The backend gets new users again.";
        BackendDown: Post "/api/v1/backends/{address}/down", |args| ChangeBackend::read(args, BackendChange::Down),
            "The backend gets no new users; those that it has stay.";
        BackendHold: Post "/api/v1/backends/{address}/hold", |args| ChangeBackend::read(args, BackendChange::Hold),
            "The backend stays as it is, up or down, whatever its health. `up` and `down` do so as well.";
        BackendRelease: Post "/api/v1/backends/{address}/release",
            |args| ChangeBackend::read(args, BackendChange::Release),
            "The backend is left to health again. One that is down comes back when it is good.";
        DrainBegin: Put "/api/v1/backends/{address}/drain", ChangeBackend::read_drain,
            "Starts draining the backend, or changes the rate.",
            .body(schema::<DrainBody>);
        DrainCancel: Delete "/api/v1/backends/{address}/drain",
            |args| ChangeBackend::read(args, BackendChange::CancelDrain),
            "Cancels the drain, and restores the backend's weight.";
    }
    FlushUsers -> Flushed {
        BackendFlush: Post "/api/v1/backends/{address}/flush",
            |args: &Arguments| FlushUsers::read(args, Some(args.backend()?)),
            "Moves the backend's users to where they belong and ends their sessions. Responds with 202 while that \
             takes long; it goes on.",
            .query(&[COUNT]).body(schema::<FlushOptions>);
        FlushAll: Post "/api/v1/flush", |args| FlushUsers::read(args, None),
            "The same for all backends.",
            .query(&[COUNT]).body(schema::<FlushOptions>);
    }
    DisableBackends -> () {}
    PlanChange -> () {}
    DumpBackends -> Dump {
        Dump: Get "/api/v1/dump", |_| Ok(DumpBackends {}),
            "The backends as a document for restore.";
    }
    RestoreBackends -> () {}
    LocateUser -> UserPlaces {
        User: Get "/api/v1/users/{user}", LocateUser::read,
            "Where a user is and would go.",
            .query(&[TAG]);
    }
    ExplainUser -> Whys {
        UserWhy: Get "/api/v1/users/{user}/why", ExplainUser::read,
            "Why a user is where it is.",
            .query(&[TAG]);
    }
    ShowUser -> UserSummary {
        UserSummary: Get "/api/v1/users/{user}/summary", ShowUser::read,
            "Whether a user can log in, with the user's sessions, failed logins and deliveries at all proxies.",
            .query(&[LOCAL]);
    }
    MoveUser -> Moved {
        UserMove: Post "/api/v1/users/{user}/move", MoveUser::read,
            "Moves a user, and ends its sessions elsewhere.",
            .query(&[COUNT]).body(schema::<MoveBody>);
    }
    KickUser -> Kicked {
        UserKick: Post "/api/v1/users/{user}/kick", KickUser::read,
            "Ends a user's sessions everywhere.",
            .query(&[COUNT]).body(schema::<KickBody>);
    }
    SuspendUser -> SuspensionChanged {
        Suspend: Put "/api/v1/suspensions/{user}", SuspendUser::read,
            "Suspends a user. 200: all proxies have it on disk, and no session is left. 202: some have not confirmed.",
            .body(schema::<SuspendRequest>);
    }
    ResumeUser -> SuspensionChanged {
        Resume: Delete "/api/v1/suspensions/{user}", ResumeUser::read,
            "Lifts a suspension. 202: some proxies have not confirmed.";
    }
    ChangeHome -> () {}
    InitTierHomes -> () {}
    PruneHomes -> () {}
    ListRing -> () {}
    ChangeProxy -> ChangedProxy {
        RingAdd: Put "/api/v1/ring/{address}", |args| ChangeProxy::read(args, true),
            "Adds a proxy to the ring, by its address or as name:HOST.",
            .query(&[("port", "Its port; without: the same as ours.")]);
        RingRemove: Delete "/api/v1/ring/{address}", |args| ChangeProxy::read(args, false),
            "Removes a proxy from the ring, by its address or as name:HOST.",
            .query(&[
                ("port", "Its port; without: the first with that address."),
                ("force", "true: without a majority. The proxy must be switched off, or reach no backend."),
            ]);
    }
}

const COUNT: (&str, &str) = (
    "count",
    "false: do not count the sessions that end, which takes Dovecot a list of all sessions.",
);
const USER: (&str, &str) = (
    "user",
    "Only those of this user, however the name was typed.",
);
const LOCAL: (&str, &str) = ("local", "true: ask only this proxy.");
const NEWEST: (&str, &str) = (
    "newest",
    "true: only the newest items, the newest first, and without `next`.",
);
const BACKEND: (&str, &str) = ("backend", "Only those at the backend with this address.");
const LIMIT_EACH: (&str, &str) = (
    "limit",
    "Most sessions of each proxy, 1 to 1000; without: 100.",
);

impl ApiRequest {
    /// Whether it is a change, which the log must show. Some queries have routes with POST too.
    pub fn is_change(&self) -> bool {
        self.method() != Method::Get
            && !matches!(
                self,
                ApiRequest::RingHomes(_)
                    | ApiRequest::ReadTrace(_)
                    | ApiRequest::FindTestSession(_)
                    | ApiRequest::ProbeBackend(_)
                    | ApiRequest::ProbeDoveadm(_)
            )
    }
}

/// Lists the sessions of all proxies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RingSessions {
    /// Only the sessions of this mailbox.
    pub user: Option<String>,
    /// Only the sessions at this backend.
    pub backend: Option<BackendId>,
    /// Most sessions of each proxy; without it, as many as a response holds.
    pub limit: Option<usize>,
}

/// Lists the last failed logins of all proxies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RingWhy {
    /// Only the failed logins of this user, together with the user's sessions and last deliveries.
    pub user: Option<String>,
    /// Ask only this proxy. Released proxies know no such field, so it is left out if false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub local: bool,
}

/// Lists the bans of the mail proxy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ListBans {
    /// Only networks that sort behind this one.
    #[schemars(with = "Option<String>")]
    pub cursor: Option<Network>,
    /// Most items; without it, all.
    pub limit: Option<usize>,
    /// The newest items, in place of a part of the sorted list.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub newest: bool,
}

/// A part of the list of bans.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Bans {
    /// The bans, sorted by network; with `newest`, by their beginning.
    pub items: Vec<BanRow>,
    /// How many items all parts have together.
    #[serde(default)]
    pub total: usize,
    /// Where the next part begins, as `cursor`; null: this is the last one.
    #[schemars(with = "Option<String>")]
    pub next: Option<Network>,
}

/// Bans a network. Its clients that have not logged in yet are closed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AddBan {
    /// An address, or a network with the length of its prefix.
    #[schemars(with = "String")]
    pub network: Network,
    /// How long the ban lasts.
    pub seconds: u32,
    /// The reason, for people who read the list later.
    #[serde(default)]
    pub why: String,
}

/// Ends the ban of a network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct EndBan {
    /// Exactly the network that was banned.
    #[schemars(with = "String")]
    pub network: Network,
}

/// A ban has ended.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct BanEnded {
    /// Always `done`, as for other changes.
    pub state: String,
    /// The banned networks that contain this one, so that its clients are still refused. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "Vec<String>")]
    pub wider_bans: Vec<Network>,
}

impl BanEnded {
    /// `banned`: the networks that are banned now.
    pub fn of(ended: Network, banned: impl Iterator<Item = Network>) -> BanEnded {
        BanEnded {
            state: "done".to_owned(),
            wider_bans: Vec::from_iter(
                banned.filter(|other| *other != ended && other.0.contains(&ended.0)),
            ),
        }
    }
}

/// Takes the mail proxy out of its tier.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Leave {
    /// Ends each session when it is quiet, and all after this many seconds. Without it, sessions go on.
    #[serde(rename = "gentle")]
    pub graceful: Option<u32>,
}

/// Puts the mail proxy back into its tier.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Join {}

/// Asks for the hash of a login name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HashUser {
    /// The login name. Digits are a name too.
    pub user: String,
}

/// What the ring knows a user by.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct HashedUser {
    /// The user hash, which all login names of one mailbox share.
    pub hash: u32,
}

/// Asks for the state of `user_map`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ShowUserMap {}

/// Reads the file of `user_map` again, and no other file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ReloadUserMap {
    /// The digest from a rejection. The map with this digest may drop or change over 1 % of the lines.
    pub confirm: Option<String>,
}

impl ReloadUserMap {
    /// The number that a digest in text means.
    ///
    /// # Errors
    /// The text is not a digest.
    pub fn digest(text: &str) -> Result<u64, ApiError> {
        let number = u64::from_str_radix(text, 16)
            .ok()
            .filter(|_| text.len() == 16);
        let what = "a digest has 16 hexadecimal digits: take it from the rejection";
        number.ok_or_else(|| ApiError::Invalid(what.to_owned()))
    }
}

/// The user map of one proxy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UserMapStatus {
    /// The file or socketmap in force; null: there is none.
    pub source: Option<String>,
    /// How many mailboxes, domains and `*` the file has; null without a file.
    pub names: Option<usize>,
    /// Equal for files with equal entries; null without a file.
    pub digest: Option<String>,
    /// A file is being read. The other fields may be about to change.
    pub is_loading: bool,
    /// Why the last map was rejected; null: it is in force.
    pub refusal: Option<String>,
}

/// Ends a failover. All sessions at the standby end before one begins at a primary.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Failback {
    /// The tag that has failed over.
    pub tag: String,
}

/// Lets the standby of a tag take over.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Failover {
    /// The tag.
    pub tag: String,
    /// Fail over even if the standby is down, and lacks the mail since then.
    #[serde(default)]
    pub force: bool,
}

/// Counts a failed backend as fenced, for its present failure only.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct OverruleFence {
    /// The backend that waits for `health_fence_command`.
    pub address: BackendId,
}

/// Makes the name of a proxy known. It adds no proxy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NameDirector {
    /// The proxy's DNS name, without `name:` and port.
    pub name: String,
}

/// The reply to a change that has nothing more to report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "state", rename_all = "lowercase")]
pub enum Completed {
    /// The change is made.
    Done,
}

/// Why a request has no reply. Each interface turns it into its own status or exit code.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(tag = "kind", content = "detail", rename_all = "snake_case")]
pub enum ApiError {
    /// The request is unknown or malformed.
    #[error("{0}")]
    Invalid(String),
    /// The request's subject does not exist.
    #[error("{0}")]
    NotFound(String),
    /// The configuration forbids the request.
    #[error("{0}")]
    Refused(String),
    /// The request has failed, and another attempt may succeed.
    #[error("{0}")]
    TryAgain(String),
}
