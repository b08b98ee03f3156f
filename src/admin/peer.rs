//! Names the user at the other end of a unix socket, so that the log says which operator gave a command.

use std::fs::File;
use std::io::Read;

use homing_os::{privileges, sandbox};
use homing_wire::audit::{Account, Endpoint};

/// So much of the list of users is read, in bytes.
const PASSWD_MAX: u64 = 1 << 20;

/// A process and its user. Names are those of /etc/passwd: a directory service that hangs must hold nothing up.
pub fn on_path(pid: i32, uid: u32) -> Endpoint {
    named(pid, uid, move || privileges::login_uid(pid))
}

/// Adds who had logged in, as the client states it. That counts only from root, and where the kernel has named nobody.
pub fn add_stated_login(endpoint: &mut Endpoint, login_uid: u32) {
    if let Endpoint::Process {
        pid,
        uid: 0,
        login: None,
        ..
    } = *endpoint
    {
        *endpoint = named(pid, 0, move || Some(login_uid));
    }
}

fn named(pid: i32, uid: u32, login: impl FnOnce() -> Option<u32> + Send + 'static) -> Endpoint {
    let named = sandbox::run_unconfined(move || {
        let mut passwd = String::new();
        // Without the list there are numbers.
        let _ = File::open("/etc/passwd").map(|it| it.take(PASSWD_MAX).read_to_string(&mut passwd));
        describe(pid, uid, login().filter(|&login| login != uid), &passwd)
    });
    named.unwrap_or_else(|_| describe(pid, uid, None, ""))
}

fn describe(pid: i32, uid: u32, login: Option<u32>, passwd: &str) -> Endpoint {
    let account = |uid| name_of(uid, passwd).map_or(Account::Uid(uid), Account::Name);
    Endpoint::Process {
        pid,
        uid,
        name: name_of(uid, passwd),
        login: login.map(account),
    }
}

fn name_of(uid: u32, passwd: &str) -> Option<String> {
    passwd.lines().find_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        (fields.nth(1)?.parse() == Ok(uid)).then(|| name.to_owned())
    })
}

#[cfg(test)]
mod tests {
    use super::{add_stated_login, describe};

    #[test]
    fn only_root_can_state_a_login_and_the_kernel_comes_first() {
        for (uid, of_kernel, expected) in [
            (0, None, Some("uid 61000")),
            (1000, None, None),
            (0, Some(62_000), Some("uid 62000")),
        ] {
            let mut endpoint = describe(7, uid, of_kernel, "");
            add_stated_login(&mut endpoint, 61_000);
            let text = endpoint.to_string();
            assert!(text.starts_with(&format!("pid 7 uid {uid}")), "{text}");
            let login = text.split_once(", logged in as ").map(|(_, login)| login);
            assert_eq!(login, expected);
        }
    }

    #[test]
    fn users_have_names_and_sudo_hides_nobody() {
        let passwd = "root:x:0:0:root:/root:/bin/sh\nann:x:1000:1000::/home/ann:/bin/sh\n+::::::\n";
        assert_eq!(
            describe(7, 1000, None, passwd).to_string(),
            "pid 7 uid 1000 (ann)"
        );
        let sudo = describe(7, 0, Some(1000), passwd).to_string();
        assert_eq!(sudo, "pid 7 uid 0 (root), logged in as ann");
        let unknown = describe(7, 5000, Some(6000), passwd).to_string();
        assert_eq!(unknown, "pid 7 uid 5000, logged in as uid 6000");
    }
}
