//! Lookups by the C library's resolver, which tell a name that does not exist from a name server that does not answer.
//!
//! The resolver follows `/etc/resolv.conf`, and repeats a truncated query over TCP. It tries the search domains unless
//! a name is absolute.

use std::ffi::{CStr, CString, c_char, c_int};
use std::net::IpAddr;
use std::{io, ptr};

use nix::sys::socket::{SockaddrLike, SockaddrStorage};

use homing_wire::dns_name::DnsName;
use homing_wire::search_list::OnlyWildcard;
use homing_wire::srv::{self, MAX_MESSAGE, MalformedAnswer, TYPE_SRV};

/// The class of the Internet's records.
const CLASS_IN: c_int = 1;
/// Values of `h_errno`: the name does not exist, or has no record of the type.
const HOST_NOT_FOUND: c_int = 1;
const NO_DATA: c_int = 4;

// Before version 2.34 glibc has the resolver in a library of its own.
#[cfg_attr(target_env = "gnu", link(name = "resolv"))]
unsafe extern "C" {
    fn res_search(
        name: *const c_char,
        class: c_int,
        kind: c_int,
        answer: *mut u8,
        room: c_int,
    ) -> c_int;
    fn __h_errno_location() -> *mut c_int;
}

/// An address family. Its number is that of its record type, A or AAAA.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Family {
    IPv4 = 1,
    IPv6 = 28,
}

impl Family {
    pub fn of(address: IpAddr) -> Family {
        match address {
            IpAddr::V4(_) => Family::IPv4,
            IpAddr::V6(_) => Family::IPv6,
        }
    }
}

/// Why a lookup has no answer. It says nothing about the name.
#[derive(Debug, thiserror::Error)]
pub enum LookupError {
    /// The query has timed out, or was refused.
    #[error("no name server has responded")]
    NoAnswer,
    /// A query has failed once, or `nsswitch.conf` ends the lookup before DNS.
    #[error("DNS has an address that the system's resolver has not returned")]
    Incomplete,
    /// Another failure, in the words of the C library.
    #[error("{0}")]
    Resolver(String),
    /// This process lacks something, such as descriptors.
    #[error(transparent)]
    System(#[from] io::Error),
    /// The answer is not that of the name.
    #[error(transparent)]
    Wildcard(#[from] OnlyWildcard),
    /// The answer cannot be read.
    #[error(transparent)]
    Malformed(#[from] MalformedAnswer),
}

/// The addresses of a name, the preferred one first. Empty: the name does not exist, or has none.
///
/// # Errors
/// There is no answer.
pub(super) fn addresses(name: &DnsName) -> Result<Vec<IpAddr>, LookupError> {
    let name = c_name(name);
    // SAFETY: zeros are null pointers and default values in all of its fields.
    let mut hints: libc::addrinfo = unsafe { std::mem::zeroed() };
    hints.ai_socktype = libc::SOCK_STREAM;
    let mut list = ptr::null_mut();
    // SAFETY: the name ends in NUL, and all pointers are valid during the call.
    match unsafe { libc::getaddrinfo(name.as_ptr(), ptr::null(), &hints, &mut list) } {
        0 => {}
        libc::EAI_NONAME | libc::EAI_NODATA => return Ok(Vec::new()),
        libc::EAI_AGAIN => return Err(LookupError::NoAnswer),
        libc::EAI_SYSTEM => return Err(io::Error::last_os_error().into()),
        code => {
            // SAFETY: it returns a static text that ends in NUL, for any code.
            let text = unsafe { CStr::from_ptr(libc::gai_strerror(code)) };
            return Err(LookupError::Resolver(text.to_string_lossy().into_owned()));
        }
    }
    let mut found = Vec::new();
    let mut next = list;
    // SAFETY: it is null, or an entry of the list, which is not freed yet.
    while let Some(entry) = unsafe { next.as_ref() } {
        // SAFETY: the entry's address has the length that the entry gives.
        let address = unsafe { SockaddrStorage::from_raw(entry.ai_addr, Some(entry.ai_addrlen)) };
        found.extend(address.and_then(ip_of).filter(|ip| !found.contains(ip)));
        next = entry.ai_next;
    }
    // SAFETY: `getaddrinfo` has made the list, and nothing refers to it any more.
    unsafe { libc::freeaddrinfo(list) };
    Ok(found)
}

/// The targets of a name's SRV records. Empty: the name does not exist, or has none.
///
/// # Errors
/// There is no answer, or it is malformed.
pub(super) fn service_targets(service: &DnsName) -> Result<Vec<DnsName>, LookupError> {
    match query(service, TYPE_SRV)? {
        Some(answer) => Ok(Vec::from_iter(srv::targets(&answer)?)),
        None => Ok(Vec::new()),
    }
}

/// Makes sure that DNS has no address of this family for a name. [`addresses`] does not show that: the C library hides
/// a failed query behind the other family's answer, and behind any later source of `nsswitch.conf`.
///
/// # Errors
/// There is no answer, or there is such an address.
pub(super) fn confirm_absence(name: &DnsName, family: Family) -> Result<(), LookupError> {
    match query(name, family as u16)? {
        Some(answer) if srv::has_record(&answer, family as u16)? => Err(LookupError::Incomplete),
        _ => Ok(()),
    }
}

/// The name server's message. `None`: the name does not exist, or has no record of this type.
fn query(name: &DnsName, kind: u16) -> Result<Option<Vec<u8>>, LookupError> {
    let name = c_name(name);
    let mut answer = vec![0; MAX_MESSAGE];
    let room = MAX_MESSAGE as c_int;
    // SAFETY: the name ends in NUL, and the buffer has the room that is given. The resolver's state is the thread's own.
    let length = unsafe {
        res_search(
            name.as_ptr(),
            CLASS_IN,
            kind.into(),
            answer.as_mut_ptr(),
            room,
        )
    };
    if let Ok(length) = usize::try_from(length) {
        answer.truncate(length);
        return Ok(Some(answer));
    }
    // SAFETY: it points to this thread's `h_errno`.
    match unsafe { *__h_errno_location() } {
        HOST_NOT_FOUND | NO_DATA => Ok(None),
        _ => Err(LookupError::NoAnswer),
    }
}

fn c_name(name: &DnsName) -> CString {
    CString::new(name.written()).expect("a name has no NUL")
}

fn ip_of(address: SockaddrStorage) -> Option<IpAddr> {
    let v4 = address.as_sockaddr_in().map(|v4| IpAddr::V4(v4.ip()));
    v4.or_else(|| Some(address.as_sockaddr_in6()?.ip().to_canonical()))
}
