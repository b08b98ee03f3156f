//! Addresses and SRV records from DNS. A name keeps the search domain in which it was found.
//!
//! | module | what it does |
//! |---|---|
//! | `system` | asks the C library |
//! | `dual_stack` | keeps the addresses of a family whose query fails |
//! | `last_addresses` | keeps the addresses of all names for a start without DNS |
//!
//! [`homing_wire::search_list`] has the rules. One table serves the whole process, since a name must mean the same host
//! in the configuration, in a command and in the ring. A lookup blocks, opens files and loads modules. So it needs a
//! thread of its own, outside the sandbox.

mod dual_stack;
mod last_addresses;
mod system;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::Path;
use std::{env, fs};

use homing_wire::dns_name::DnsName;
use homing_wire::full_names::FullNames;
use homing_wire::named_member::DamagedLine;
use homing_wire::search_list::{Answer, SearchList, asks_dns, is_in_hosts};
use parking_lot::Mutex;

use dual_stack::Addresses;
use last_addresses::LastAddresses;
use system::Family;
pub use system::LookupError;

static FULL_NAMES: Mutex<FullNames> = Mutex::new(FullNames::new());
/// The last result for each name that has addresses of both families.
static DUAL_STACK: Mutex<BTreeMap<DnsName, Addresses>> = Mutex::new(BTreeMap::new());
static LAST_ADDRESSES: Mutex<LastAddresses> = Mutex::new(LastAddresses::new());

/// Notes a name that an operator has written. Without a final dot it may be searched. Does not block.
pub fn admit(name: &DnsName) {
    FULL_NAMES.lock().admit(name);
}

/// The addresses of a name that an operator has written, the preferred one first. Empty: the name does not exist, or has
/// none.
///
/// # Errors
/// There is no answer.
pub fn addresses(name: &DnsName) -> Result<Vec<IpAddr>, LookupError> {
    admit(name);
    let found = backend_addresses(name, None)?;
    LAST_ADDRESSES.lock().note(&name.to_string(), &found);
    Ok(found)
}

/// What [`addresses`] has last returned for a name, also in an earlier process. Empty: nothing is known.
pub fn last_addresses(name: &DnsName) -> Vec<IpAddr> {
    LAST_ADDRESSES.lock().of(&name.to_string())
}

/// Takes over the last addresses that an earlier process has saved, if this user can read its file.
pub fn recall_addresses(file: &Path) {
    if file.is_file() {
        LAST_ADDRESSES.lock().recall(&text_of(file));
    }
}

/// The text for [`recall_addresses`], if it has changed since the call that has set `seen`. Begin with 0.
pub fn changed_addresses(seen: &mut u64) -> Option<String> {
    LAST_ADDRESSES.lock().changed_text(seen)
}

/// As [`addresses`], for a backend of the ring's list. Unless its name was [admitted](admit), a search domain counts only
/// if it gives the backend's `locator`.
///
/// # Errors
/// There is no answer.
pub fn backend_addresses(
    name: &DnsName,
    locator: Option<IpAddr>,
) -> Result<Vec<IpAddr>, LookupError> {
    if is_in_hosts(&text_of("/etc/hosts"), name) {
        return system::addresses(&name.to_relative());
    }
    if !asks_dns(&text_of("/etc/nsswitch.conf")) {
        return Ok(look_up(name, locator, system::addresses)?.records);
    }
    let answer = look_up(name, locator, addresses_or_confirmed_absence)?;
    let last = DUAL_STACK.lock().get(name).map(|last| last.all.clone());
    // After a start only the ring knows an address.
    let known = last.unwrap_or_else(|| Vec::from_iter(locator));
    let full_name = answer.full_name.as_ref().unwrap_or(name);
    let addresses = Addresses::new(answer.records, &known, |family| {
        system::confirm_absence(full_name, family)
    });
    let all = addresses.all.clone();
    remember(name, addresses);
    Ok(all)
}

/// The result is empty only if DNS says so for both families.
fn addresses_or_confirmed_absence(name: &DnsName) -> Result<Vec<IpAddr>, LookupError> {
    let found = system::addresses(name)?;
    if found.is_empty() {
        system::confirm_absence(name, Family::IPv4)?;
        system::confirm_absence(name, Family::IPv6)?;
    }
    Ok(found)
}

/// Keeps a result for the next lookup. Logs when the queries for one family begin to fail, and when that ends.
fn remember(name: &DnsName, addresses: Addresses) {
    let mut names = DUAL_STACK.lock();
    let failure_before = names.remove(name).and_then(|last| last.unanswered);
    match (failure_before, &addresses.unanswered) {
        (None, Some((family, error))) => {
            tracing::warn!(
                "{name}: DNS lookup failed for {family:?}, so it keeps those addresses: {error}"
            );
        }
        (Some((family, _)), None) => tracing::info!("{name}: DNS responds for {family:?} again"),
        _ => {}
    }
    if addresses.has_both_families() {
        names.insert(name.clone(), addresses);
    }
}

/// The targets of a name's SRV records. Empty: the name does not exist, or has none.
///
/// # Errors
/// There is no answer, or it is malformed.
pub fn service_targets(service: &DnsName) -> Result<BTreeSet<DnsName>, LookupError> {
    admit(service);
    let answer = look_up(service, None, system::service_targets)?;
    Ok(BTreeSet::from_iter(answer.records))
}

fn look_up<T: PartialEq>(
    name: &DnsName,
    known_record: Option<T>,
    ask: fn(&DnsName) -> Result<Vec<T>, LookupError>,
) -> Result<Answer<T>, LookupError> {
    let scope = FULL_NAMES.lock().scope(name, known_record);
    let answer = search_list().look_up(name, scope, ask)?;
    if let Some(full_name) = &answer.full_name {
        let is_news = FULL_NAMES.lock().found(name, full_name);
        if is_news && full_name != name {
            tracing::info!("{name} is found as {full_name}, and keeps that search domain");
        }
    }
    Ok(answer)
}

/// Read for each lookup, as the C library does: DHCP may change the file. Two variables override it.
fn search_list() -> SearchList {
    let mut text = text_of("/etc/resolv.conf");
    for (variable, keyword) in [("LOCALDOMAIN", "search"), ("RES_OPTIONS", "options")] {
        if let Ok(value) = env::var(variable) {
            text += &format!("\n{keyword} {value}");
        }
    }
    let host_name = nix::unistd::gethostname().unwrap_or_default();
    SearchList::parse(&text, &host_name.to_string_lossy())
}

/// Empty if the file cannot be read, as it is for the C library then.
fn text_of(file: impl AsRef<Path>) -> String {
    String::from_utf8_lossy(&fs::read(file).unwrap_or_default()).into_owned()
}

/// Takes over the search domains that an earlier process has saved, if this user can read its file.
///
/// # Errors
/// A line is damaged. Its name is searched again.
pub fn recall(file: &Path) -> Result<(), DamagedLine> {
    match file.is_file().then(|| text_of(file)) {
        Some(text) if !text.is_empty() => FULL_NAMES.lock().recall(&text),
        _ => Ok(()),
    }
}

/// The text for [`recall`], if it has changed since the call that has set `seen`. Begin with 0.
pub fn changed_text(seen: &mut u64) -> Option<String> {
    let names = FULL_NAMES.lock();
    let has_changed = std::mem::replace(seen, names.changes()) != names.changes();
    has_changed.then(|| names.to_text())
}
