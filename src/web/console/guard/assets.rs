//! Serves the files that pages refer to.

use std::hash::{DefaultHasher, Hasher};

use axum::{
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse, Response},
};

use super::header_text;

/// Returns the asset at `path`, if there is one. Browsers revalidate it, so that an upgrade shows at once.
pub(super) fn answer(path: &str, headers: &HeaderMap) -> Option<Response> {
    let (kind, content) = match path {
        "/assets/console.css" => ("text/css; charset=utf-8", include_str!("../assets/console.css")),
        "/assets/console.js" => ("text/javascript; charset=utf-8", include_str!("../assets/console.js")),
        "/assets/icon.svg" | "/favicon.ico" => ("image/svg+xml", include_str!("../assets/icon.svg")),
        _ => return None,
    };
    let mut hasher = DefaultHasher::new();
    hasher.write(content.as_bytes());
    let tag = format!("\"{:x}\"", hasher.finish());
    let head = [(header::CONTENT_TYPE, kind), (header::CACHE_CONTROL, "no-cache"), (header::ETAG, &tag)];
    Some(if header_text(headers, "if-none-match").is_some_and(|cached| cached.contains(&tag)) {
        (StatusCode::NOT_MODIFIED, head).into_response()
    } else {
        (head, content).into_response()
    })
}
