//! The description of the JSON interface (OpenAPI 3.1), made of the table of routes and of the very
//! types that are answered with.

use schemars::SchemaGenerator;
use schemars::generate::SchemaSettings;
use serde_json::{Map, Value, json};

use super::problem::{MEDIA_TYPE, Problem};
use super::routes::{Answers, Route};
use super::tokens::Role;

const DESCRIPTION: &str = "What the command line of Homing does, but for files and host names. Addresses are those of \
    backends or proxies, times are seconds since 1970. A path component is one user name, address or network, \
    percent-encoded. Over TCP each request below /api/v1 needs a bearer token; over a unix socket the permissions of \
    its path decide, and a token only narrows what may be done.";

/// The whole document.
pub fn document(routes: impl Iterator<Item = &'static Route>) -> Value {
    let settings = SchemaSettings::draft2020_12().with(|settings| {
        settings.definitions_path = "/components/schemas".into();
        settings.meta_schema = None;
    });
    let mut answers = settings.clone().for_serialize().into_generator();
    let mut bodies = settings.for_deserialize().into_generator();
    let problem = answers.subschema_for::<Problem>();
    let mut paths: Map<String, Value> = Map::new();
    for route in routes {
        let operation = operation(route, &mut answers, &mut bodies, &json!(problem));
        let path = paths.entry(route.path).or_insert_with(|| json!({}));
        path[route.method.name()] = operation;
    }
    // Where both are there it is the dump, which is written as it is read.
    let mut schemas = bodies.take_definitions(true);
    schemas.extend(answers.take_definitions(true));
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Homing",
            "version": env!("CARGO_PKG_VERSION"),
            "description": DESCRIPTION,
        },
        "paths": paths,
        "components": {
            "schemas": schemas,
            "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
        },
    })
}

fn operation(
    route: &Route,
    answers: &mut SchemaGenerator,
    bodies: &mut SchemaGenerator,
    problem: &Value,
) -> Value {
    let (media_type, schema) = match route.answers {
        Answers::Json(make) => ("application/json", json!(make(answers))),
        Answers::Other(media_type) => (media_type, json!({})),
    };
    let parameter = |name: &str, place: &str, about: &str| {
        json!({
            "name": name,
            "in": place,
            "required": place == "path",
            "description": about,
            "schema": { "type": "string" },
        })
    };
    let in_path = route.parameters().map(|name| parameter(name, "path", ""));
    let in_query = route
        .query
        .iter()
        .map(|(name, about)| parameter(name, "query", about));
    let parameters: Vec<Value> = in_path.chain(in_query).collect();
    let done = json!({
        "description": "The result.",
        "content": { media_type: { "schema": schema } },
    });
    let mut operation = json!({
        "operationId": route.name,
        "summary": route.about,
        "parameters": parameters,
        "responses": {
            "200": done,
            "default": {
                "description": "The error and its cause.",
                "content": { MEDIA_TYPE: { "schema": problem } },
            },
        },
    });
    if let Some(make) = route.body {
        let schema = without_path_fields(json!(make(bodies)), route);
        operation["requestBody"] = json!({
            "content": { "application/json": { "schema": schema } },
        });
        operation["responses"]["202"] = operation["responses"]["200"].clone();
    }
    if let Some(role) = route.needs {
        operation["security"] = json!([{ "token": [] }]);
        operation["description"] = match role {
            Role::Read => json!("Needs a token of any role."),
            Role::Admin => json!("Needs a token with the role admin."),
        };
    }
    operation
}

fn without_path_fields(mut schema: Value, route: &Route) -> Value {
    for name in route.parameters() {
        if let Some(Value::Object(fields)) = schema.get_mut("properties") {
            fields.remove(name);
        }
        if let Some(Value::Array(required)) = schema.get_mut("required") {
            required.retain(|it| it != name);
        }
    }
    schema
}
