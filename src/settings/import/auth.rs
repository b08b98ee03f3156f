//! What Homing needs to ask Dovecot's auth as the login processes did.

use super::conf::{Conf, Section};
use super::listeners::parse_mode;
use super::{Import, NoteKind, director, names, password_check, write};
use crate::key;
use crate::schema::table::Spec;

/// The types of auth's sockets that Homing uses, each with its setting. Dovecot has `auth-TYPE` built in.
const SOCKETS: [(&str, &Spec); 2] = [
    ("login", key::auth_login_path),
    ("userdb", key::auth_userdb_path),
];

const BY_BACKENDS: &str = "passdb static accepts every password (nopassword), so the user's backend checks it, as before. \
                           Homing does not ask Dovecot's auth, and each backend must be able to serve every user. \
                           Dovecot has no passdb for master users, so mail_master_logins is false";

const BY_AUTH: &str = "so Homing asks Dovecot's auth (mail_auth). Dovecot must keep running, and its passdb must return \
                       proxy=y for each user";

/// Keeps Dovecot's auth, unless all `readings` of the configuration show that it has checked nothing, and has changed
/// no name beyond lower case.
pub(super) fn import(import: &mut Import<'_>, readings: &[&Conf]) {
    let check = readings.iter().copied().find_map(password_check::find);
    let renaming = readings.iter().find_map(|conf| names::find(&conf.root));
    if check.is_none() && renaming.is_none() {
        let no_master_logins = (key::mail_master_logins.name, "false".to_owned());
        import.settings.push(no_master_logins);
        return import.note(NoteKind::Notice, BY_BACKENDS);
    }
    if let Some(reason) = check {
        let text = format!(
            "{reason}, {BY_AUTH}. Without mail_auth only the backends check passwords, and one with nopassword accepts any"
        );
        import.note(NoteKind::Notice, text);
    }
    if let Some(names::Renaming { name, at }) = renaming {
        let text = format!(
            "{at}: {name} changes user names, {BY_AUTH}. Without mail_auth a user can be on two backends at once"
        );
        import.note(NoteKind::Notice, text);
    }
    import.carry(key::mail_auth, "dovecot");
    // A director has brought both along.
    if !import.has(key::user) {
        director::user(import);
        director::setting(import, key::base_dir);
    }
    for (kind, spec) in SOCKETS {
        socket(import, kind, spec);
    }
}

/// Gives Homing a socket of its own where the built-in one is switched off, or belongs to another user, such as vmail.
fn socket(import: &mut Import<'_>, kind: &str, spec: &Spec) {
    let root = import.root;
    let built_in = format!("auth-{kind}");
    let listeners = root.service("auth").into_iter();
    let mut listeners = listeners.flat_map(|auth| auth.of_kind("unix_listener"));
    let written = listeners.find(|listener| listener.name == built_in);
    let value = |key: &str| written.and_then(|listener: &Section| listener.peek(key));
    let owner = value("user").unwrap_or(director::internal_user(root));
    let user = director::account(root);
    if owner == user && value("mode").and_then(parse_mode) != Some(0) {
        return;
    }
    // Dovecot 2.3 takes the type from the end of the name.
    let name = format!("auth-homing-{kind}");
    let typed = match import.is_of_24() {
        true => format!("\n    type = {kind}"),
        false => String::new(),
    };
    let text = format!(
        "Homing runs as {user}, who does not own a socket {built_in}, so auth needs another one:\n\
         service auth {{\n  unix_listener {name} {{{typed}\n    mode = 0600\n    user = {user}\n  }}\n}}"
    );
    import.note(NoteKind::Change, text);
    import.settings.push((spec.name, write::string(&name)));
}
