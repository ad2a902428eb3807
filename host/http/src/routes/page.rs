//! `/`: the live page, and its files under `/page/`.

use std::hash::{DefaultHasher, Hash, Hasher};

use axum::extract::Path;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;

use super::Routes;
use crate::reply::Problem;

pub(super) fn routes() -> Routes {
    Routes::default()
        .route("/", get(async || file("index.html")))
        .route("/page/{name}", get(async |Path(name): Path<String>| file(&name)))
}

fn file(name: &str) -> Response {
    let Some((_, text)) = FILES.iter().find(|(known, _)| *known == name) else {
        return Problem::new(StatusCode::NOT_FOUND, "the page has no such file").into_response();
    };
    // Browsers revalidate every time, so a page never mixes files of two versions.
    let common = [
        (header::ETAG, tag(text)),
        (header::CACHE_CONTROL, "no-cache".to_owned()),
        (header::CONTENT_SECURITY_POLICY, POLICY.to_owned()),
        (header::REFERRER_POLICY, "no-referrer".to_owned()),
    ];
    (common, [(header::CONTENT_TYPE, kind(name))], *text).into_response()
}

fn tag(text: &str) -> String {
    let mut hasher = DefaultHasher::new();
    text.hash(&mut hasher);
    format!("\"{:016x}\"", hasher.finish())
}

fn kind(name: &str) -> &'static str {
    match name.rsplit_once('.').map(|(_, extension)| extension) {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        _ => "image/svg+xml",
    }
}

/// The page may load only its own files, and cannot turn text into markup or scripts.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'; trusted-types 'none'";

macro_rules! files {
    ($($name:literal)*) => { &[$(($name, include_str!(concat!("../page/", $name)))),*] };
}

/// The files, by name.
const FILES: &[(&str, &str)] = files! {
    "index.html" "icon.svg" "style.css" "diagrams.css"
    "main.js" "elements.js" "logs.js" "meanings.js" "nodes.js" "operations.js" "past.js"
    "player.js" "prompt.js" "recording.js" "requests.js" "ring.js" "sequence.js" "storage.js"
    "stories.js" "stream.js" "summary.js" "terms.js" "timeline.js" "views.js"
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_file_that_the_page_names_is_there() {
        let names = FILES.iter().flat_map(|(_, text)| text.split('"')).filter_map(|word| {
            let name = word.strip_prefix("/page/").or_else(|| word.strip_prefix("./"))?;
            Some(name)
        });
        let names: Vec<&str> = names.collect();
        assert!(names.len() > 10, "{names:?}");
        for name in names {
            assert!(FILES.iter().any(|(known, _)| *known == name), "{name}");
        }
    }
}
