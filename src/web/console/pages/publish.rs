//! Publishes a message by hand. A refused one comes back in its form, so that nothing typed is lost.

use axum::{
    http::{Method, StatusCode},
    response::Response,
};
use base64::{Engine, engine::general_purpose::STANDARD};
use ferrymq_overseer::{Draft, Error, Result, Table};
use maud::html;

use super::{
    Page, Section,
    notice::redirect,
    url::{Url, object},
    view,
};
use crate::{Fields, Request, definitions::Entry};

pub(super) async fn page(request: &Request) -> Result<Response> {
    let ((vhost, exchange), queue) = (object(request), request.query.get("queue"));
    let (section, kind, name, exchange) = match queue {
        Some(queue) => (Section::Queues, "queue", queue, ""),
        None => (Section::Exchanges, "exchange", exchange, exchange),
    };
    let (path, fields) = (format!("/{kind}"), Fields::parse(&request.body));
    let field = |key: &str| fields.get(key).unwrap_or_default();
    let mut refused = None;
    if request.method == Method::POST {
        let routed = match draft(exchange, queue.unwrap_or(field("key")), &fields) {
            Ok(draft) => request.access.publish(vhost, draft).await,
            Err(error) => Err(error),
        };
        refused = Some(match routed {
            Ok(true) => return Ok(redirect(Url::of(&path, vhost, name), "published")),
            Ok(false) => Error::Invalid("no queue got the message; compare its routing key with the bindings".into()),
            Err(error) => error,
        });
    }
    let content = html! {
        form.card.dialog.fields method="post" action=(Url::here(request)) {
            @if let Some(error) = &refused { div role="alert" { (view::refusal(error)) } }
            @if queue.is_none() { label { "Routing key" input name="key" value=(field("key")) autocapitalize="none"; } }
            label { "Body" textarea name="body" rows="10" spellcheck="false" { "\n" (field("body")) } }
            label.check {
                input type="checkbox" name="base64" checked[fields.get("base64").is_some()];
                "The body is written in base64"
            }
            @for (label, key, hint) in [
                ("Headers, as JSON", "headers", r#"{"tenant": "north"}"#),
                ("Properties, as JSON", "properties", r#"{"content_type": "application/json"}"#),
            ] {
                label { (label) textarea name=(key) rows="2" spellcheck="false" placeholder=(hint) { (field(key)) } }
            }
            div.actions { button.primary { "Publish" } a.button href=(Url::of(&path, vhost, name)) { "Cancel" } }
        }
    };
    let about = format!("It goes to {kind} {} in virtual host {vhost}", view::visible(name));
    let page = Page::new(section, "Publish a message").about(&about).parent(view::link(&path, vhost, name));
    Ok(page.status(refused.as_ref().map_or(StatusCode::OK, super::status)).show(request, content))
}

fn draft(exchange: &str, routing_key: &str, fields: &Fields) -> Result<Draft> {
    let table = |key: &str| match fields.get(key).unwrap_or_default().trim() {
        "" => Ok(Table::new()),
        json => Entry::parse(json.as_bytes())
            .map(|entry| entry.0)
            .map_err(|why| Error::Invalid(format!("the {key} cannot be read: {why}"))),
    };
    let (mut properties, headers) = (table("properties")?, table("headers")?);
    if !headers.is_empty() {
        properties.insert("headers".to_owned(), headers.into());
    }
    properties.entry("delivery_mode").or_insert(2.into());
    let text = fields.get("body").unwrap_or_default();
    let body = if fields.get("base64").is_some() {
        let digits: String = text.split_whitespace().collect();
        STANDARD.decode(digits).map_err(|why| Error::Invalid(format!("the body is not base64: {why}")))?
    } else {
        // Browsers send every line break as CR LF.
        text.replace("\r\n", "\n").into_bytes()
    };
    Ok(Draft { exchange: exchange.to_owned(), routing_key: routing_key.to_owned(), properties, body: body.into() })
}
