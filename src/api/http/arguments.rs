//! The path, query and body of one HTTP request, read as values.

use std::net::IpAddr;
use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use super::addresses::{address, explicit_name, named};
use super::paging::{Wanted, cursor};
use super::problem::Problem;
use super::routes::Route;
use crate::requests::ApiRequest;
use homing_core::Wall;
use homing_core::snapshot::Snapshot;
use homing_core::user_hash::cut_master_user;
use homing_mail::name::{Rules, hashed};
use homing_wire::admin::Reply;
use homing_wire::identity::BackendId;

/// Items of a list when nothing is said.
const LIMIT_DEFAULT: usize = 100;
/// Most items of a list.
const LIMIT_MAX: usize = 1000;

/// What a client has sent, with the state that gives its names a meaning. A method fails with the client's mistake.
pub struct Arguments {
    /// The route that the path has matched.
    pub route: &'static Route,
    /// The variable parts of the path, by name.
    pub path: Vec<(String, String)>,
    /// The query. The router has checked its names against the route.
    pub query: Vec<(String, String)>,
    /// At most [`Route::body_max`] bytes.
    pub body: Vec<u8>,
    /// The backends when the request arrived.
    pub snapshot: Arc<Snapshot>,
    /// Which names are one mailbox. `None`: no mail clients are served.
    pub names: Option<Rules>,
    /// When the request arrived.
    pub now: Wall,
}

impl Arguments {
    /// A part of the path; the router knows that it is there.
    pub fn part(&self, name: &str) -> &str {
        let part = self.path.iter().find(|(own, _)| own == name);
        part.map_or("", |(_, value)| value)
    }

    /// A value of the query.
    pub fn query(&self, name: &str) -> Option<&str> {
        let value = self.query.iter().find(|(own, _)| own == name);
        value.map(|(_, value)| value.as_str())
    }

    /// A number of the query.
    pub fn number<T: std::str::FromStr>(&self, name: &str) -> Result<Option<T>, Problem> {
        let parse = |text: &str| {
            text.parse()
                .map_err(|_| Problem::bad(format!("{name}: a number is needed, not '{text}'")))
        };
        self.query(name).map(parse).transpose()
    }

    /// A switch of the query that is off when nothing is said.
    pub fn flag(&self, name: &str) -> Result<bool, Problem> {
        self.said(name).map(|said| said.unwrap_or(false))
    }

    /// A switch of the query, if it is there.
    pub fn said(&self, name: &str) -> Result<Option<bool>, Problem> {
        match self.query(name) {
            None => Ok(None),
            Some("false") => Ok(Some(false)),
            Some("true") => Ok(Some(true)),
            Some(other) => Err(Problem::bad(format!(
                "{name}: true or false is needed, not '{other}'"
            ))),
        }
    }

    /// Whether sessions that end are counted.
    pub fn counts(&self) -> Result<bool, Problem> {
        Ok(self.said("count")?.unwrap_or(true))
    }

    /// How many items are wanted.
    pub fn limit(&self) -> Result<usize, Problem> {
        match self.number("limit")? {
            None => Ok(LIMIT_DEFAULT),
            Some(limit @ 1..=LIMIT_MAX) => Ok(limit),
            Some(_) => Err(Problem::bad(format!("limit: 1 to {LIMIT_MAX} is needed"))),
        }
    }

    /// Which part of a list is wanted.
    pub fn wanted(&self) -> Result<Wanted, Problem> {
        Ok(Wanted {
            after: self.query("cursor").map(cursor).transpose()?,
            limit: self.limit()?,
        })
    }

    /// The address in the path.
    pub fn address(&self) -> Result<IpAddr, Problem> {
        address(self.part("address"))
    }

    /// The backend in the path.
    pub fn backend(&self) -> Result<BackendId, Problem> {
        self.known_backend(self.part("address"))
    }

    /// The backend in the query, if there is one.
    pub fn backend_filter(&self) -> Result<Option<BackendId>, Problem> {
        let text = self.query("backend");
        text.map(|text| self.known_backend(text)).transpose()
    }

    /// A backend, by its address or the host name that it was configured by.
    pub fn known_backend(&self, text: &str) -> Result<BackendId, Problem> {
        if let Some(found) = named(&self.snapshot.backends, text) {
            return found;
        }
        match explicit_name(text)? {
            Some(name) => Err(Problem::of_reply(
                Reply::NotFound,
                &format!("backend {name}"),
            )),
            None => address(text).map(BackendId::new),
        }
    }

    /// The user in the path.
    pub fn user(&self) -> Result<&str, Problem> {
        match self.part("user") {
            "" => Err(Problem::bad("the user's name is empty")),
            user => Ok(user),
        }
    }

    /// The document that was sent; nothing at all is an empty one.
    pub fn document<T: DeserializeOwned>(&self) -> Result<T, Problem> {
        let bytes: &[u8] = match self.body.is_empty() {
            true => b"{}",
            false => &self.body,
        };
        serde_json::from_slice(bytes).map_err(|error| Problem::bad(format!("the body: {error}")))
    }

    /// The typed request of the route. The body, the path and the query give its fields.
    pub fn typed_request(&self) -> Result<ApiRequest, Problem> {
        let mut fields: Map<String, Value> = self.document()?;
        for (field, text) in self.path.iter().chain(&self.query) {
            let is_backend = matches!(field.as_str(), "address" | "backend");
            let text = match is_backend && address(text).is_err() {
                true => self.known_backend(text)?.wire_text(),
                false => text.clone(),
            };
            let value = match field.as_str() {
                "local" | "newest" => self.flag(field)?.into(),
                _ => Value::from(text),
            };
            if fields.insert(field.clone(), value).is_some() {
                return Err(Problem::bad(format!("'{field}' is given twice")));
            }
        }
        if self.route.query.iter().any(|(field, _)| *field == "limit") {
            fields.insert("limit".to_owned(), self.limit()?.into());
        }
        serde_json::from_value(serde_json::json!({ self.route.name: fields })).map_err(Problem::bad)
    }

    /// The hash of a login name: that of its mailbox where mail clients are served, or else as lookups compute it.
    pub fn hash_of(&self, user: &str) -> u32 {
        let name = cut_master_user(user.as_bytes(), self.snapshot.master_user_separator);
        let name = hashed(self.names.as_ref(), name);
        self.snapshot.username_hash.hash(&name, &mut Vec::new()).0
    }
}
