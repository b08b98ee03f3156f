//! Backends and proxies that a request names.

use std::net::IpAddr;

use super::problem::Problem;
use homing_core::ip_text::parse_lenient;
use homing_core::snapshot::BackendView;
use homing_wire::dns_name::DnsName;
use homing_wire::identity::BackendId;
use homing_wire::name_text::prefixed_name;

/// An address of a backend or proxy.
///
/// # Errors
/// The text is not an address.
pub fn address(text: &str) -> Result<IpAddr, Problem> {
    // A number alone would be an address to Dovecot, and is never meant to be one.
    let ip = parse_lenient(text).filter(|_| !text.bytes().all(|byte| byte.is_ascii_digit()));
    ip.ok_or_else(|| {
        Problem::bad(format!(
            "'{text}' is neither an IP address nor the host name of a backend: names are not looked up here"
        ))
    })
}

/// The address in a cursor. Answers have a name there in the place of its id.
///
/// # Errors
/// The text is neither an address nor a name.
pub fn cursor_address(text: &str) -> Result<IpAddr, Problem> {
    let id = |name: DnsName| BackendId::of_name(&name).wire_form();
    address(text).or_else(|problem| text.parse().map(id).map_err(|_| problem))
}

/// The name in `name:HOST`. `None`: the text lacks the prefix.
///
/// # Errors
/// The name is invalid.
pub fn explicit_name(text: &str) -> Result<Option<DnsName>, Problem> {
    let name = prefixed_name(text).transpose();
    name.map_err(|error| Problem::bad(format!("'{text}': {error}")))
}

/// The named backend that a text means, with or without `name:`. `None`: there is none in the list.
pub fn listed_name(backends: &[Option<BackendView>], text: &str) -> Option<DnsName> {
    let name = prefixed_name(text).unwrap_or_else(|| text.parse()).ok()?;
    let id = BackendId::of_name(&name);
    let mut listed = backends.iter().flatten();
    listed.any(|backend| backend.id == id).then_some(name)
}

/// The backend with a host name, or that there are several. `None`: there is none.
pub fn named(backends: &[Option<BackendView>], name: &str) -> Option<Result<BackendId, Problem>> {
    if let Some(name) = listed_name(backends, name) {
        return Some(Ok(BackendId::of_name(&name)));
    }
    let is_named = |it: &&BackendView| {
        let own = it.name.as_deref();
        own.is_some_and(|own| own.eq_ignore_ascii_case(name))
    };
    let mut all = backends.iter().flatten().filter(is_named);
    let first = all.next()?;
    Some(match all.next() {
        None => Ok(first.id),
        Some(_) => Err(Problem::bad(format!(
            "{name} is several backends: give the address of one"
        ))),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use homing_core::snapshot::BackendState;

    #[test]
    fn a_backend_is_found_by_its_name_if_it_is_one() {
        let backend = |last: u8, name: &str| BackendView {
            id: [10, 0, 0, last].into(),
            locator: Some([10, 0, 0, last].into()),
            name: Some(name.into()),
            suffix: Box::default(),
            shown: BackendState::default(),
        };
        let all = [
            Some(backend(1, "a.example")),
            None,
            Some(backend(2, "b.example")),
            Some(backend(3, "b.example")),
        ];
        assert_eq!(named(&all, "A.example"), Some(Ok([10, 0, 0, 1].into())));
        let several = named(&all, "b.example").expect("some").unwrap_err();
        assert!(several.detail.contains("several"), "{several:?}");
        assert_eq!(named(&all, "c.example"), None);
    }
}
