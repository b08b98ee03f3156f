//! Codecs: total functions from bytes to messages, or "incomplete", or a typed error that says
//! who is at fault. No panic and no unbounded memory on any input.
//!
//! | module | what it is about |
//! |---|---|
//! | [`admin`] | what operators' tools say to a proxy, and what it answers |
//! | [`audit`] | who has given which command |
//! | [`auth`] | Dovecot's auth: requests of login processes, and the list of users |
//! | [`ring`] | what proxies say to each other |
//! | [`record_text`] | the texts of suspensions, bans and failovers |
//! | [`health`] | what they tell each other of the health of backends |
//! | [`ipc`], [`anvil`] | how sessions of Dovecot 2.3 and of 2.4 are ended |
//! | [`script`] | flush scripts |
//! | [`dovecot_service`] | Dovecot's master and its service processes |
//! | [`log`], [`escape`] | lines of the log; control characters as visible text |
//! | [`upgrade`], [`upgrade_state`] | an old process and the one that takes its place; bans, keys and the like between them |
//! | [`mod@line`], [`words`] | lines of escaped fields; numbers and times in sentences |
//! | [`identity`], [`dns_name`] | who a proxy or a backend is, apart from where it is |
//! | [`named_member`] | a proxy that is known by its DNS name, as it is written and stored |
//! | [`ip_text`], [`name_text`] | addresses and names as text |
//! | [`search_list`], [`full_names`] | the resolver's search domains, and the one that each name keeps |
//! | [`srv`] | a name server's answer to an SRV query |
//! | [`home`] | why a user does not reach its home |
//! | [`copy`] | the steps of a migration at the backends |
//! | [`time`], [`tls`] | values that the pure crates share with those that have clocks and sockets |
//! | [`text`], [`secret_file`] | text files as editors save them; the lines of those with secrets |
//! | [`wiping`] | buffers of lines that carry passwords |
//! | [`outcomes`] | which users a proxy has lately served or failed |
//! | [`traffic`], [`trace`] | what proxies report of their traffic, and of one user's dialogues |
//! | [`metrics`] | the text formats of Prometheus |
//! | [`hgrm`], [`ranks`] | HdrHistogram's distributions; percentiles |

#![forbid(unsafe_code)]

pub mod admin;
pub mod anvil;
pub mod audit;
pub mod auth;
pub mod copy;
pub mod dns_name;
pub mod dovecot_service;
pub mod escape;
pub mod full_names;
pub mod health;
pub mod hgrm;
pub mod home;
pub mod identity;
pub mod ip_text;
pub mod ipc;
pub mod line;
pub mod log;
pub mod metrics;
pub mod name_text;
pub mod named_member;
pub mod outcomes;
pub mod ranks;
pub mod record_text;
pub mod ring;
pub mod script;
pub mod search_list;
pub mod secret_file;
pub mod srv;
pub mod text;
pub mod time;
pub mod tls;
pub mod trace;
pub mod traffic;
pub mod upgrade;
pub mod upgrade_state;
pub mod wiping;
pub mod words;
