//! Documents as facts: JSON, the description of the HTTP interface, metrics, the reference of the settings.

use serde_json::Value;

use super::record::Facts;

/// Every value of a document with its place in it.
pub fn values(subject: &str, document: &Value, facts: &mut Facts) {
    walk(document, "", &mut |place, value| {
        if !value.is_object() && !value.is_array() {
            facts.add(subject, format!("{place} is {value}"));
        }
    });
}

/// Every place of a document with the type of its value. Items of a list are one place.
pub fn shape(subject: &str, document: &Value, facts: &mut Facts) {
    walk(document, "", &mut |place, value| {
        let inner: String = place
            .chars()
            .filter(|letter| !letter.is_ascii_digit())
            .collect();
        let kind = match value {
            // It may be something else another time.
            Value::Null => return facts.add(subject, format!("{inner} is there")),
            Value::Bool(_) => "yes or no",
            Value::Number(_) => "a number",
            Value::String(_) => "text",
            Value::Array(_) => "a list",
            Value::Object(_) => "an object",
        };
        facts.add(subject, format!("{inner} is there"));
        facts.add(subject, format!("{inner} is {kind}"));
    });
}

fn walk(value: &Value, place: &str, see: &mut impl FnMut(&str, &Value)) {
    see(if place.is_empty() { "." } else { place }, value);
    match value {
        Value::Array(items) => {
            for (at, item) in items.iter().enumerate() {
                walk(item, &format!("{place}[{at}]"), see);
            }
        }
        Value::Object(members) => {
            for (name, member) in members {
                walk(member, &format!("{place}.{name}"), see);
            }
        }
        _ => {}
    }
}

/// Routes, what they take and what they answer.
pub fn routes(description: &Value) -> Facts {
    let mut facts = Facts::default();
    for (path, operations) in description["paths"].as_object().expect("paths") {
        // The name of a part of the path is nobody's business.
        let path: Vec<_> = path
            .split('/')
            .map(|part| if part.starts_with('{') { "*" } else { part })
            .collect();
        for (method, operation) in operations.as_object().expect("operations") {
            let subject = format!("{} {}", method.to_uppercase(), path.join("/"));
            facts.add(&subject, "is a route");
            for parameter in operation["parameters"].as_array().into_iter().flatten() {
                if parameter["in"] == "query" {
                    let name = parameter["name"].as_str().expect("a name");
                    facts.add(&subject, format!("takes ?{name}"));
                    if parameter["required"] == true {
                        facts.add(&subject, format!("needs ?{name}"));
                    }
                }
            }
            let body = &operation["requestBody"]["content"];
            contents(description, &subject, "body", body, &mut facts);
            for (status, answer) in operation["responses"].as_object().expect("answers") {
                // Whatever is not named is answered with a problem, which is the same everywhere.
                let (subject, place) = match status.as_str() {
                    "default" => ("problem", "it".to_owned()),
                    status => (subject.as_str(), format!("answer {status}")),
                };
                contents(description, subject, &place, &answer["content"], &mut facts);
            }
        }
    }
    facts
}

fn contents(all: &Value, subject: &str, place: &str, contents: &Value, facts: &mut Facts) {
    for (kind, content) in contents.as_object().into_iter().flatten() {
        facts.add(subject, format!("{place} is {kind}"));
        schema(all, subject, place, &content["schema"], facts);
    }
}

fn schema(all: &Value, subject: &str, place: &str, it: &Value, facts: &mut Facts) {
    let is_body = place.starts_with("body");
    if let Some(name) = it["$ref"].as_str() {
        let referred = all.pointer(name.trim_start_matches('#')).expect("a schema");
        return schema(all, subject, place, referred, facts);
    }
    for choice in it["anyOf"].as_array().into_iter().flatten() {
        schema(all, subject, place, choice, facts);
    }
    let types = it["type"].as_array().cloned();
    let types = types.unwrap_or_else(|| it["type"].as_str().into_iter().map(Value::from).collect());
    for kind in types.iter().filter_map(Value::as_str) {
        facts.add(subject, format!("{place} may be {kind}"));
    }
    for value in it["enum"].as_array().into_iter().flatten() {
        facts.add(subject, format!("{place} may be {value}"));
    }
    let required = it["required"].as_array().cloned().unwrap_or_default();
    for (name, member) in it["properties"].as_object().into_iter().flatten() {
        let inner = format!("{place}.{name}");
        schema(all, subject, &inner, member, facts);
        if required.iter().any(|it| it == name) {
            // Who asks must say it; who is answered may count on it.
            let fact = if is_body {
                format!("needs {inner}")
            } else {
                format!("{inner} is always there")
            };
            facts.add(subject, fact);
        }
    }
    if !it["items"].is_null() {
        schema(all, subject, &format!("{place}[]"), &it["items"], facts);
    }
    for (at, item) in it["prefixItems"]
        .as_array()
        .into_iter()
        .flatten()
        .enumerate()
    {
        schema(all, subject, &format!("{place}[{at}]"), item, facts);
    }
}

/// Metrics with their types, labels and the values of these.
pub fn metrics(text: &str) -> Facts {
    let mut facts = Facts::default();
    for line in text.lines() {
        if let Some(family) = line.strip_prefix("# TYPE ") {
            let (name, kind) = family.split_once(' ').expect("a type");
            facts.add(name, format!("is a {kind}"));
        } else if !line.starts_with('#') {
            let (series, _) = line.rsplit_once(' ').expect("a value");
            let (name, labels) = series.split_once('{').unwrap_or((series, "}"));
            facts.add(name, "has a value");
            for label in labels.trim_end_matches('}').split("\",") {
                match label.split_once("=\"") {
                    // Buckets may be others, and a version is.
                    None | Some(("le", _)) => {}
                    Some(("version", _)) => facts.add(name, "has a version"),
                    Some(("commit", _)) => facts.add(name, "has a commit"),
                    Some((label, value)) => {
                        let value = value.trim_end_matches('"');
                        facts.add(name, format!("has {label} {value:?}"));
                    }
                }
            }
        }
    }
    facts
}

/// Settings with their defaults, and the keys of tables, from the page that `homing config explain` prints.
pub fn settings(page: &str) -> Facts {
    let mut facts = Facts::default();
    for entry in page.split("\n### `").skip(1) {
        let (name, text) = entry.split_once('`').expect("a name");
        let between = |start: &str, end: &str| Some(text.split_once(start)?.1.split_once(end)?.0);
        let subject = match name.split_once('.') {
            Some((table, key)) => format!("[[{table}]] {key}"),
            None => name.to_owned(),
        };
        let other_name = between("Its other name is `", "`");
        for subject in other_name.into_iter().chain([&*subject]) {
            facts.add(subject, "is a setting");
            if let Some(default) = between("\nDefault: ", ". Accepts ") {
                facts.add(
                    subject,
                    format!("is {} by default", default.replace('`', "")),
                );
            }
            if text.contains("A reload applies it") {
                facts.add(subject, "changes at a reload");
            }
            if text.contains("Required.") {
                facts.add(subject, "needs to be given");
            }
        }
    }
    facts
}
