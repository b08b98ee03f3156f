//! `--domain` and `--all-of`: the old backends list their users.

use std::collections::{BTreeMap, BTreeSet};

use super::MigrateArgs;
use super::copier::finish_at_proxy;
use super::preflight::find_home;
use super::progress::{Ending, Progress, Verdict};
use super::user_list::Wanted;
use crate::operator::connect;
use crate::operator::connection::client::Client;
use crate::operator::connection::source::AdminOptions;
use crate::operator::display::output::{self, lossy, safe};
use crate::operator::failure::{Code, Failure};
use homing_api::user_tag::TagSource;
use homing_mail::name::home_key;
use homing_mail::user_map::KnownTags;
use homing_wire::admin::{Host, PairRole};
use homing_wire::copy::{CopyState, StartListing};
use homing_wire::identity::BackendId;
use homing_wire::record_text::MigrationNote;

/// Which users are meant.
pub(super) struct Selection {
    /// `@DOMAIN`, as a key.
    domain: Option<Vec<u8>>,
    to: String,
    /// A backend of each tag whose users are listed.
    sources: BTreeMap<String, BackendId>,
    /// A backend of the new tag. It lists the users of old backends that are reached by IMAP alone.
    target: Option<BackendId>,
    is_by_imap: bool,
    /// The names that were listed, each with the tag that has listed it.
    seen: BTreeSet<(String, String)>,
}

/// Whether a backend has users, or would get some.
pub(super) fn is_in_service(backend: &Host) -> bool {
    !backend.down && PairRole::serves(backend.role)
}

impl Selection {
    /// `None`: the users are named.
    pub(super) fn of(
        args: &MigrateArgs,
        backends: &[Host],
        known: &KnownTags,
    ) -> Result<Option<Selection>, Failure> {
        let (Some(to), true) = (&args.to, args.domain.is_some() || args.all_of.is_some()) else {
            return Ok(None);
        };
        let find = |tag: &String| {
            let found = known.find(tag.as_bytes()).map(lossy);
            found.map_err(|fault| Failure::not_found(safe(&fault.to_string())))
        };
        let to = find(to)?;
        let only = args.all_of.as_ref().map(find).transpose()?;
        if only.as_ref() == Some(&to) {
            return Err(Failure::usage("--all-of and --to name the same tag"));
        }
        let mut sources = BTreeMap::new();
        for tag in BTreeSet::from_iter(backends.iter().map(|backend| lossy(&backend.tag))) {
            if tag == to || only.as_ref().is_some_and(|only| *only != tag) {
                continue;
            }
            let Some(backend) = backends
                .iter()
                .find(|backend| backend.tag == tag.as_bytes() && is_in_service(backend))
            else {
                let text = format!(
                    "tag {} has no backend in service to list its users: name a tag with --all-of",
                    output::tag(&tag)
                );
                return Err(Failure::temporary(safe(&text)));
            };
            sources.insert(tag, backend.id);
        }
        let key = |domain: &String| {
            let name = format!("@{}", domain.trim().trim_start_matches('@'));
            home_key(name.as_bytes()).into_owned()
        };
        Ok(Some(Selection {
            domain: args.domain.as_ref().map(key),
            target: (backends.iter())
                .find(|backend| backend.tag == to.as_bytes() && is_in_service(backend))
                .map(|backend| backend.id),
            is_by_imap: args.imapc,
            to,
            sources,
            seen: BTreeSet::new(),
        }))
    }

    /// The users at the old tags whom no earlier call has returned. Those who are still suspended come first. Those
    /// whose migration has failed before come last, or `--max-failures` would stop each later run at its start.
    pub(super) fn new_users(&mut self, client: &mut Client) -> Result<Vec<Wanted>, Failure> {
        let (mut users, mut unfinished) = (Vec::new(), Vec::new());
        // Earlier runs have come this far.
        let mut tried = 0;
        let mut has_accounts = !self.seen.is_empty();
        for (tag, backend) in &self.sources {
            for name in self.list(client, *backend)? {
                // A name without a domain may get one by the rules for names.
                let may_fit = !name.contains('@') || self.is_in_domain(&name);
                if !may_fit || !self.seen.insert((tag.clone(), name.clone())) {
                    continue;
                }
                let home = find_home(client, &name)?;
                // A killed run may have recorded the new home, and left the user suspended.
                let note = home.suspension.as_deref().and_then(MigrationNote::parse);
                let is_unfinished =
                    note.is_some_and(|note| note.from == *tag && note.to == self.to);
                if !self.is_in_domain(&home.user) {
                    continue;
                }
                has_accounts = true;
                let wanted = Wanted {
                    user: name,
                    tag: self.to.clone(),
                    is_account: true,
                };
                if is_unfinished {
                    unfinished.push(wanted);
                } else if home.gives(tag.as_bytes()) {
                    users.push(wanted);
                } else if home.tag_from == TagSource::Record {
                    tried = users.len();
                }
            }
        }
        if !has_accounts {
            let of = self
                .domain
                .as_ref()
                .map(|domain| format!(" of the domain {}", lossy(&domain[1..])));
            return Err(Failure::not_found(safe(&format!(
                "nobody was migrated: the backends list no account{}. Check the name. A static userdb cannot list its \
                 users: name them with --from",
                of.unwrap_or_default()
            ))));
        }
        users.rotate_left(tried);
        unfinished.append(&mut users);
        Ok(unfinished)
    }

    /// Lists the users again. Those who were created during the run are still at their old home.
    pub(super) fn name_latecomers(&mut self, common: &AdminOptions, progress: &mut Progress<'_>) {
        match connect(common).and_then(|mut client| self.new_users(&mut client)) {
            Ok(users) => {
                for Wanted { user, tag, .. } in users {
                    let text = "the account was created during the run: repeat the command";
                    progress.note_another(user, tag, Ending::new(Verdict::NotStarted, text));
                }
            }
            Err(failure) => {
                let text = format!(
                    "it is not known whether accounts were created during the run: {}",
                    failure.text
                );
                progress.fail(&Failure::new(Code::Temporary, text));
            }
        }
    }

    fn is_in_domain(&self, name: &str) -> bool {
        let domain = self.domain.as_ref();
        domain.is_none_or(|domain| home_key(name.as_bytes()).ends_with(domain))
    }

    fn list(&self, client: &mut Client, source: BackendId) -> Result<Vec<String>, Failure> {
        let mut status = finish_at_proxy(client, StartListing { address: source })?;
        let has_no_doveadm = status.state == CopyState::Refused
            || self.is_by_imap && status.state == CopyState::Failed;
        if let Some(address) = self.target.filter(|_| has_no_doveadm) {
            if self.seen.is_empty() {
                eprintln!(
                    "homing: backend {source} cannot list its users, so backend {address} does. An account that it lacks \
                     is left behind"
                );
            }
            status = finish_at_proxy(client, StartListing { address })?;
        }
        match status.state {
            CopyState::Done => Ok(status.users),
            _ => Err(Failure::temporary(safe(&status.detail))),
        }
    }
}
