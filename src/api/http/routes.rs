//! How a route is described. The router, the OpenAPI document and the tests are made of the same descriptions.

use schemars::{JsonSchema, Schema, SchemaGenerator};

use super::tokens::Role;
use crate::requests::TypedRequest;

/// Longest body, unless a route says otherwise. A request has some hundred bytes.
const BODY_MAX: usize = 64 * 1024;

/// A method of HTTP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// Reads a resource.
    Get,
    /// Sets a resource.
    Put,
    /// Changes a part of a resource.
    Patch,
    /// Runs an action.
    Post,
    /// Removes a resource.
    Delete,
}

impl Method {
    /// The method's name in the OpenAPI description.
    pub fn name(self) -> &'static str {
        match self {
            Method::Get => "get",
            Method::Put => "put",
            Method::Patch => "patch",
            Method::Post => "post",
            Method::Delete => "delete",
        }
    }
}

/// Makes a schema of a type.
pub type MakeSchema = fn(&mut SchemaGenerator) -> Schema;

/// The [`MakeSchema`] of a type.
pub fn schema<T: JsonSchema>(generator: &mut SchemaGenerator) -> Schema {
    generator.subschema_for::<T>()
}

/// What a route answers with.
#[derive(Clone, Copy)]
pub enum Answers {
    /// A JSON document.
    Json(MakeSchema),
    /// Something of this media type.
    Other(&'static str),
}

/// One route.
pub struct Route {
    /// The method.
    pub method: Method,
    /// The path; `{name}` is one segment of any text.
    pub path: &'static str,
    /// The route's `operationId`.
    pub name: &'static str,
    /// The role that a caller needs; `None`: anybody.
    pub needs: Option<Role>,
    /// What the route does, in a sentence.
    pub about: &'static str,
    /// Names in the query, and what each means. All are optional.
    pub query: &'static [(&'static str, &'static str)],
    /// The JSON document that the route takes.
    pub body: Option<MakeSchema>,
    /// Most bytes of that document.
    pub body_max: usize,
    /// What the route answers with when all is well.
    pub answers: Answers,
}

impl Route {
    /// A route without query and body. `GET` needs any token, and other methods need the role `admin`.
    pub const fn new(
        name: &'static str,
        method: Method,
        path: &'static str,
        about: &'static str,
        answers: Answers,
    ) -> Route {
        let needs = match method {
            Method::Get => Role::Read,
            Method::Put | Method::Patch | Method::Post | Method::Delete => Role::Admin,
        };
        Route {
            method,
            path,
            name,
            needs: Some(needs),
            about,
            query: &[],
            body: None,
            body_max: 0,
            answers,
        }
    }

    /// The route of a typed request. The path, the query and the body together give its fields.
    pub(crate) const fn of_request<R: TypedRequest>(
        name: &'static str,
        method: Method,
        path: &'static str,
        about: &'static str,
    ) -> Route {
        let route = Route::new(name, method, path, about, Answers::Json(schema::<R::Reply>));
        match method {
            Method::Get | Method::Delete => route,
            // Inline, so that the description can leave out the fields that the path gives.
            Method::Put | Method::Patch | Method::Post => route.body(R::json_schema),
        }
    }

    /// Lets the route be called without a token.
    pub const fn open(self) -> Route {
        Route {
            needs: None,
            ..self
        }
    }

    /// Sets the query parameters that the route takes.
    pub const fn query(self, query: &'static [(&'static str, &'static str)]) -> Route {
        Route { query, ..self }
    }

    /// Sets the JSON document that the route takes.
    pub const fn body(mut self, body: MakeSchema) -> Route {
        self.body = Some(body);
        self.body_max(BODY_MAX)
    }

    /// Sets the size limit of the request body, in bytes.
    pub const fn body_max(self, body_max: usize) -> Route {
        Route { body_max, ..self }
    }

    /// The names in the route's path.
    pub fn parameters(&self) -> impl Iterator<Item = &'static str> {
        let segments = self.path.split('/');
        segments.filter_map(|segment| segment.strip_prefix('{')?.strip_suffix('}'))
    }
}

/// The length of a part of a list.
pub const LIMIT: (&str, &str) = ("limit", "Most items, 1 to 1000; without: 100.");
/// The start of a part of a list.
pub const CURSOR: (&str, &str) = ("cursor", "`next` of the previous response.");
/// Narrows a question about a user to one tag.
pub const TAG: (&str, &str) = ("tag", "Only under this tag; without: under all.");
