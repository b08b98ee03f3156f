//! Which certificates Dovecot's login processes show, with their keys, and which they demand of clients.

use std::path::Path;

use super::conf::{Section, Set, is_yes};
use super::{Import, NoteKind, restrictions, write};
use crate::{Config, key};

/// Settings of a certificate and of its key, in 2.3 and in 2.4. Of two for one name the first counts that the client
/// understands.
const PAIRS: [(&str, &str); 4] = [
    ("ssl_cert", "ssl_key"),
    ("ssl_alt_cert", "ssl_alt_key"),
    ("ssl_server_cert_file", "ssl_server_key_file"),
    ("ssl_server_alt_cert_file", "ssl_server_alt_key_file"),
];

/// Carries all certificates over, those of `local_name` and other blocks behind the general ones.
pub(super) fn import(import: &mut Import<'_>) {
    let mut found = Vec::new();
    let root = import.root;
    collect(import, &[root], &mut found);
    if found.is_empty() {
        return;
    }
    let join = |part: fn(&(String, String)) -> &String| {
        write::array(found.iter().map(part).map(String::as_str))
    };
    let (certs, keys) = (join(|it| &it.0), join(|it| &it.1));
    import.settings.push(("ssl_server_cert_file", certs));
    import.settings.push(("ssl_server_key_file", keys));
}

/// Carries the CAs of clients' certificates over, if Dovecot requires one of any client. Returns whether it does.
pub(super) fn import_of_clients(import: &mut Import<'_>) -> bool {
    let root = import.root;
    let mut demands = root.everywhere("auth_ssl_require_client_cert").into_iter();
    let Some(demand) = demands.find(|set| is_yes(&set.value)) else {
        return false;
    };
    let text = format!(
        "{}: auth_ssl_require_client_cert: every listener for mail clients has client_certificate = \"required\", and \
         needs ssl_server_ca_file. Take the key out where a filter of Dovecot has exempted a protocol",
        demand.read().at
    );
    import.note(NoteKind::Notice, text);
    // Each setting has its name in 2.3, and that in 2.4, which is Homing's.
    let find = |names: [&str; 2]| names.into_iter().find_map(|name| root.find(name));
    let names = ["ssl_ca", key::ssl_server_ca_file.name];
    restrictions::of_authorities(import, &names);
    let is_file = |set: &Set| set.value.starts_with(['<', '/']);
    if let Some(Ok(path)) = find(names).filter(is_file).as_ref().map(file) {
        import.carry(key::ssl_server_ca_file, &path);
    }
    let spec = key::ssl_server_require_crl;
    if find(["ssl_require_crl", spec.name]).is_some_and(|set| !is_yes(&set.value)) {
        import.settings.push((spec.name, "false".to_owned()));
    }
    let spec = key::ssl_server_cert_username_field;
    let names = ["ssl_cert_username_field", spec.name];
    if let Some(set) = find(names) {
        match spec.set(&mut Config::unresolved(), &set.value) {
            Ok(()) => import.carry(spec, &set.value),
            Err(_) => import.refuse(&set, names[usize::from(import.is_of_24())], OTHER_FIELD),
        }
    }
    true
}

const OTHER_FIELD: &str = "Homing cannot read this field of a certificate, and another one may name another user. Choose \
                           one that homing config explain ssl_server_cert_username_field lists";

/// Collects the certificates of the innermost of these sections, and of the blocks in it.
fn collect(import: &mut Import<'_>, sections: &[&Section], found: &mut Vec<(String, String)>) {
    let [.., section] = sections else { return };
    for (cert, key) in PAIRS {
        let Some(set) = section.find(cert).filter(|set| !set.value.is_empty()) else {
            continue;
        };
        let private = sections.iter().rev().find_map(|it| it.find(key));
        match pair(&set, private.as_ref(), key) {
            Ok(pair) if found.contains(&pair) => {}
            Ok(pair) => found.push(pair),
            Err(why) => {
                let text = format!("{}: {cert}: {why}", set.at);
                import.note(NoteKind::Dropped, text);
            }
        }
    }
    for block in section.sections.iter().filter(|it| it.is_filter()) {
        let known = found.len();
        collect(import, &[sections, &[block]].concat(), found);
        if found.len() > known {
            let text = "certificates in local_name, local and protocol blocks: Homing shows a client the one that has \
                        the name of the server it asks for, else the first; the names of the blocks do not apply";
            import.note(NoteKind::Notice, text);
        }
    }
}

/// The files of a certificate and its key. Errors: why not.
fn pair(cert: &Set, key: Option<&Set>, name: &str) -> Result<(String, String), String> {
    let key = key.filter(|key| !key.value.is_empty()).ok_or_else(|| {
        format!("{name} is not known, doveconf hides it: import dovecot.conf itself, or the output of doveconf -nP")
    })?;
    Ok((file(cert)?, file(key)?))
}

/// The absolute path of a file. A relative one begins where the configuration is.
pub(super) fn file(set: &Set) -> Result<String, String> {
    let name = set.value.trim_start_matches('<').trim();
    let (configuration, _) = set.at.rsplit_once(':').unwrap_or_default();
    let folder = Path::new(configuration).parent().unwrap_or(Path::new(""));
    let path = std::path::absolute(folder.join(name)).map_err(|error| error.to_string())?;
    let path = path.display().to_string();
    match path.contains(['*', '\n']) || path.contains(" /") {
        true => Err(format!(
            "{path} is not a usable path: its name has a *, or a space before a /"
        )),
        false => Ok(path),
    }
}
