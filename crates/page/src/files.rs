//! The files of the page, compiled into the program.

use crate::http::Response;

const HTML: &str = "text/html; charset=utf-8";
const STYLE: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";

/// The file with this path.
pub fn find(path: &str) -> Option<Response> {
    let (kind, text) = match path {
        "/" => (HTML, include_str!("web/index.html")),
        "/style.css" => (STYLE, include_str!("web/style.css")),
        "/actions.js" => (SCRIPT, include_str!("web/actions.js")),
        "/api.js" => (SCRIPT, include_str!("web/api.js")),
        "/brokers.js" => (SCRIPT, include_str!("web/brokers.js")),
        "/elements.js" => (SCRIPT, include_str!("web/elements.js")),
        "/format.js" => (SCRIPT, include_str!("web/format.js")),
        "/groups.js" => (SCRIPT, include_str!("web/groups.js")),
        "/login.js" => (SCRIPT, include_str!("web/login.js")),
        "/main.js" => (SCRIPT, include_str!("web/main.js")),
        "/messages.js" => (SCRIPT, include_str!("web/messages.js")),
        "/schemas.js" => (SCRIPT, include_str!("web/schemas.js")),
        "/table.js" => (SCRIPT, include_str!("web/table.js")),
        "/topics.js" => (SCRIPT, include_str!("web/topics.js")),
        "/traffic.js" => (SCRIPT, include_str!("web/traffic.js")),
        _ => return None,
    };
    Some(Response {
        kind,
        ..Response::text(200, text)
    })
}
