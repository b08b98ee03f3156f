//! Changes of backends, and their output.

use super::logins::warn_of_finding;
use crate::operator::connection::backends::{Target, UNKNOWN, backends_to_add};
use crate::operator::connection::client::Client;
use crate::operator::connection::source::AdminOptions;
use crate::operator::display::output;
use crate::operator::display::sessions;
use crate::operator::failure::{Code, Failure, Outcome};
use crate::operator::options::args::AddArgs;
use crate::operator::{Done, connect};
use crate::print::is_for_people;
use homing_api::Response;
use homing_api::names::WrittenName;
use homing_api::operator::backends::{self, BackendChange, ChangeBackend};
use homing_api::operator::conversation::block_on;
use homing_wire::admin::Reply;
use homing_wire::identity::BackendId;

const NO_DRAIN: &str = "it is not being drained: `homing backend list` shows the drains";

/// Adds a backend, or changes its weight. `probes`: a new one must pass a probe.
pub(crate) fn add(args: &AddArgs, probes: bool) -> Done {
    let (host, tag) = args.host_and_tag()?;
    let mut client = connect(&args.common)?;
    let (backends, name) = backends_to_add(host, &mut client)?;
    let change = BackendChange::Add {
        name: name.map(WrittenName),
        tag: tag.map(str::to_owned),
        weight: args.weight,
        probes: probes && client.features()?.guards_backends,
    };
    let changes = Changes::make(&mut client, &backends, change)?;
    if (1..backends.len()).contains(&changes.changed.len()) {
        let (added, all) = (changes.changed.len(), backends.len());
        eprintln!("homing: {added} of {all} backends are added");
    }
    changes.print(&args.common)
}

/// Moves the users of a backend, and removes it. Dovecot's director only forgets them.
pub(crate) fn remove(common: &AdminOptions, target: &Target<'_>) -> Done {
    let mut client = connect(common)?;
    let change = match client.features()?.guards_backends {
        true => BackendChange::MoveAndRemove,
        false => BackendChange::Remove,
    };
    let backends = target.ids(|| client.hosts())?;
    Changes::make(&mut client, &backends, change)?.print(common)
}

/// Changes the known backends that `target` stands for.
pub(crate) fn change(common: &AdminOptions, target: &Target<'_>, change: BackendChange) -> Done {
    let mut client = connect(common)?;
    if matches!(change, BackendChange::Hold | BackendChange::Release) {
        client.must_be_homing("checks backends", "")?;
    }
    let backends = target.ids(|| client.hosts())?;
    Changes::make(&mut client, &backends, change)?.print(common)
}

/// The results of the same change at one backend after the other.
pub(super) struct Changes {
    change: BackendChange,
    replies: Vec<backends::Done>,
    /// The backends that the proxy has changed.
    pub(super) changed: Vec<BackendId>,
    pub(super) outcome: Outcome,
}

impl Changes {
    /// Sends a request for each backend, and prints the rejections.
    pub(super) fn make(
        client: &mut Client,
        backends: &[BackendId],
        change: BackendChange,
    ) -> Result<Changes, Failure> {
        if matches!(change, BackendChange::Down) && backends.len() > 1 {
            client.report_invocation()?;
            let replies = block_on(backends::take_down(client, backends))?;
            return Changes::of(backends, &change, replies.into_iter().map(Ok));
        }
        let replies = backends.iter().map(|&backend| {
            let change = change.clone();
            client.run(&ChangeBackend { backend, change })
        });
        let changes = Changes::of(backends, &change, replies)?;
        let sets_weight = matches!(change, BackendChange::Add { .. } | BackendChange::Weight(_));
        // The verdict asks all proxies, which would slow down a script.
        if sets_weight && !changes.changed.is_empty() && is_for_people() {
            warn_of_finding(client, "hash_ring_held");
        }
        Ok(changes)
    }

    /// Takes the reply for each backend, and prints the rejections as they come.
    pub(super) fn of(
        backends: &[BackendId],
        change: &BackendChange,
        replies: impl Iterator<Item = Result<backends::Done, Failure>>,
    ) -> Result<Changes, Failure> {
        let mut changes = Changes {
            change: change.clone(),
            replies: Vec::new(),
            changed: Vec::new(),
            outcome: Outcome::default(),
        };
        for (&backend, done) in backends.iter().zip(replies) {
            let done = done?;
            match changes.judge(backend, &done.ended.reply) {
                Ok(()) => changes.changed.push(backend),
                Err(failure) => changes.outcome.report(&failure),
            }
            changes.replies.push(done);
        }
        Ok(changes)
    }

    fn judge(&self, backend: BackendId, reply: &Response) -> Result<(), Failure> {
        match self.change {
            // doveadm exits with 75 here and with 68 for the others; scripts may rely on it.
            BackendChange::Add { .. } | BackendChange::Weight(_) => {
                judge(backend, reply, Code::Temporary)
            }
            BackendChange::CancelDrain if *reply == Response::Status(Reply::NotFound) => {
                Err(Failure::not_found(format!("{backend}: {NO_DRAIN}")))
            }
            _ => judge(backend, reply, Code::NotFound),
        }
    }

    /// Warns of tags without a backend, and prints what the options ask for.
    pub(super) fn print(self, common: &AdminOptions) -> Done {
        let outcome = self.remark(common.verbose && !common.json);
        if common.json {
            output::json(&self.replies)?;
        }
        Ok(outcome)
    }

    /// Prints the part of the output that goes to standard error.
    pub(super) fn remark(&self, is_verbose: bool) -> Outcome {
        backends::warnings(&self.replies).for_each(|warning| eprintln!("{warning}"));
        for &backend in &self.changed {
            let state = state_after(&self.change);
            if is_for_people() {
                eprintln!("{backend}: {state}{}", details(&self.change));
            } else if is_verbose {
                eprintln!("{backend}: {state}");
            }
        }
        self.outcome
    }
}

/// How the arguments were understood, or what follows from the change.
fn details(change: &BackendChange) -> String {
    match change {
        BackendChange::Weight(weight)
        | BackendChange::Add {
            weight: Some(weight),
            ..
        } => format!(", weight {weight}"),
        BackendChange::Drain {
            graceful: Some(seconds),
            ..
        } => format!("; {}", sessions::deadline(seconds.get())),
        BackendChange::Down => "; it gets no new users".to_owned(),
        BackendChange::Hold => "; its health checks change nothing".to_owned(),
        BackendChange::Release => " to its health checks".to_owned(),
        _ => String::new(),
    }
}

fn state_after(change: &BackendChange) -> &'static str {
    match change {
        BackendChange::Add { .. } => "added",
        BackendChange::Weight(_) => "updated",
        BackendChange::Up { .. } => "up",
        BackendChange::Down => "down",
        BackendChange::Remove | BackendChange::MoveAndRemove => "removed",
        BackendChange::Hold => "held",
        BackendChange::Release => "released",
        BackendChange::Drain { .. } => "draining",
        BackendChange::CancelDrain => "no longer draining",
    }
}

/// Whether a proxy did what it was told about a backend.
pub(crate) fn judge(backend: BackendId, answer: &Response, unknown: Code) -> Result<(), Failure> {
    let text = answer.text();
    let (code, text) = match *answer {
        Response::OK => return Ok(()),
        Response::Status(Reply::NotFound) => (unknown, UNKNOWN.to_owned()),
        Response::Status(Reply::SyncTimedOut) => (Code::Temporary, format!("{text}: {UNSYNCED}")),
        Response::Status(Reply::WeightTooHigh) => {
            (Code::Temporary, "weight too large: at most 1000".to_owned())
        }
        Response::Status(Reply::TagCannotChange) => (
            Code::Temporary,
            format!("{text}: remove it first, then add it with the other tag"),
        ),
        _ => (Code::Temporary, text),
    };
    let text = format!("{backend}: {text}");
    Err(Failure { code, text })
}

/// What "Ring sync timed out" may mean.
pub(crate) const UNSYNCED: &str = "the proxies did not agree for 30 s, and the change may have been made or not; \
     `homing status` and `homing proxy list` show it";
