//! A Dovecot backend that accepts any user with the password of its site.

use super::config::{Ports, login_mode, render};
use super::{Dovecot, LoginMode, Site, Version, backend_address, make_mail_dir};

/// Starts the backend with this number, at the ports from 10,000 on. Its mail is in `mail-HOST` of the site, where
/// HOST is the last byte of its address. `edit` changes the template of its configuration.
pub fn start_dovecot(
    site: &Site,
    number: usize,
    version: Version,
    mode: LoginMode,
    edit: impl FnOnce(&str) -> String,
) -> Dovecot {
    let template = match version {
        Version::V23 => include_str!("conf/backend-2.3.conf"),
        Version::V24 => include_str!("conf/backend-2.4.conf"),
    };
    let address = backend_address(site, number);
    let [.., host] = address.octets();
    let mail = site.path().join(format!("mail-{host}"));
    make_mail_dir(&mail);
    Dovecot::start(site, &format!("dovecot-{host}"), version, |dovecot| {
        let mut values = dovecot.values();
        values.extend(Ports::at(10_000).values());
        values.extend([
            ("ADDRESS", address.to_string()),
            ("MAIL", mail.display().to_string()),
            ("TRUSTED", "127.0.0.0/8".to_owned()),
            ("HAPROXY", "no".to_owned()),
            ("PASSWORD", site.password.clone()),
            ("DOVEADM_PASSWORD", site.password.clone()),
            ("RELAY_HOST", "127.0.0.1".to_owned()),
            ("RELAY_PORT", "1".to_owned()),
            ("LOGIN_MODE", login_mode(version, mode)),
        ]);
        render(&edit(template), &values)
    })
}

/// The template of a backend without its userdb and its doveadm service, for a recipe of the manual that brings them.
pub fn without_userdb_and_doveadm(template: &str) -> String {
    let (rest, _) = template
        .split_once("\nuserdb")
        .expect("a userdb at the end");
    let rest = rest.replace("@PORT_DOVEADM@", "0");
    rest.replace("@DOVEADM_PASSWORD@", "") + "\n"
}
