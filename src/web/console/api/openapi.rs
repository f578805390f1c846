//! Describes the table of routes in OpenAPI 3.0.

use axum::http::StatusCode;
use ferrymq_overseer::Table;
use serde_json::Value;

use super::{
    Call, Reply, json,
    route::{self, Route},
    routes::ROUTES,
    shapes::{self, Content, Shape},
};
use crate::definitions::{merge, object};

const LIST_PARAMETERS: &str = "page:integer page_size:integer name use_regex:boolean sort sort_reverse:boolean columns";

pub(super) async fn get(call: &Call) -> Reply {
    Ok(json(StatusCode::OK, &document(&call.settings.version)))
}

pub(super) fn document(version: &str) -> Value {
    let (mut paths, mut schemas) = (Table::new(), Schemas::default());
    for route in ROUTES {
        for path in route.paths {
            if let Value::Object(methods) = paths.entry(format!("/api/{path}")).or_insert_with(|| object! {}) {
                methods.insert(route.method.to_ascii_lowercase(), operation(route, path, &mut schemas));
            }
        }
    }
    let basic = object! { "type": "http", "scheme": "basic" };
    object! {
        "openapi": "3.0.3",
        "info": object! { "title": "FerryMQ management API", "version": version },
        "security": vec![object! { "basic": Vec::<Value>::new() }],
        "paths": paths,
        "components": object! { "schemas": schemas.0, "securitySchemes": object! { "basic": basic } },
    }
}

fn operation(route: &Route, path: &str, schemas: &mut Schemas) -> Value {
    let of_list = if matches!(route.response, Content::List(_)) { LIST_PARAMETERS } else { "" };
    let in_path = path.split('/').filter_map(route::parameter).map(|it| (it, "path"));
    let in_query = of_list.split_whitespace().chain(route.query.split_whitespace()).map(|it| (it, "query"));
    let parameters = in_path.chain(in_query).map(|(text, place)| {
        let (name, schema) = field(text);
        object! { "name": name, "in": place, "required": place == "path", "schema": schema }
    });
    let mut response = |text: &str, content| object! { "description": text, "content": schemas.content(content) };
    let responses = match route.response {
        Content::Empty => object! { "2XX": response("201 if it was created, otherwise 204.", Content::Empty) },
        Content::Refused => object! { "501": response("FerryMQ does not have this.", Content::One(&shapes::ERROR)) },
        content => object! { "2XX": response("It succeeded.", content) },
    };
    object! {
        "summary": route.summary,
        "description": format!("It needs the tag `{}`.", route.role.tag()),
        "tags": Value::from_iter(path.split('/').take(1)),
        "parameters": Value::from_iter(parameters),
        "responses": merge(responses, object! { "default": response("It failed.", Content::One(&shapes::ERROR)) }),
        "requestBody": schemas.content(route.request).map(|content| object! { "content": content }),
    }
}

fn array(items: Value) -> Value {
    object! { "type": "array", "items": items }
}

/// Returns the name and the schema of a field of a [`Shape`].
fn field(text: &str) -> (&str, Value) {
    let (name, kind) = text.split_once(':').unwrap_or((text, "string"));
    let schema = match kind.strip_suffix("[]") {
        Some(item) => array(object! { "type": item }),
        None => object! { "type": (kind != "any").then_some(kind), "format": (kind == "integer").then_some("int64") },
    };
    (name, schema)
}

/// The schemas that operations have referred to.
#[derive(Default)]
struct Schemas(Table);

impl Schemas {
    fn refer(&mut self, Shape(name, fields): &Shape) -> Value {
        self.0.entry(*name).or_insert_with(|| {
            object! { "type": "object", "properties": Value::from_iter(fields.split_whitespace().map(field)) }
        });
        object! { "$ref": format!("#/components/schemas/{name}") }
    }

    fn content(&mut self, content: Content) -> Option<Value> {
        let schema = match content {
            Content::Empty | Content::Refused => return None,
            Content::One(shape) => self.refer(shape),
            Content::Array(shape) => array(self.refer(shape)),
            Content::List(shape) => {
                let rows = array(self.refer(shape));
                let items = object! { "properties": object! { "items": rows.clone() } };
                object! { "oneOf": vec![rows, object! { "allOf": vec![self.refer(&shapes::PAGE), items] }] }
            }
        };
        Some(object! { "application/json": object! { "schema": schema } })
    }
}
