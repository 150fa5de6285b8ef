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
        "/acls.js" => (SCRIPT, include_str!("web/acls.js")),
        "/api.js" => (SCRIPT, include_str!("web/api.js")),
        "/brokers.js" => (SCRIPT, include_str!("web/brokers.js")),
        "/clients.js" => (SCRIPT, include_str!("web/clients.js")),
        "/code.js" => (SCRIPT, include_str!("web/code.js")),
        "/dialog.js" => (SCRIPT, include_str!("web/dialog.js")),
        "/elements.js" => (SCRIPT, include_str!("web/elements.js")),
        "/format.js" => (SCRIPT, include_str!("web/format.js")),
        "/group-changes.js" => (SCRIPT, include_str!("web/group-changes.js")),
        "/groups.js" => (SCRIPT, include_str!("web/groups.js")),
        "/health.js" => (SCRIPT, include_str!("web/health.js")),
        "/lag.js" => (SCRIPT, include_str!("web/lag.js")),
        "/login.js" => (SCRIPT, include_str!("web/login.js")),
        "/main.js" => (SCRIPT, include_str!("web/main.js")),
        "/messages.js" => (SCRIPT, include_str!("web/messages.js")),
        "/produce.js" => (SCRIPT, include_str!("web/produce.js")),
        "/scan.js" => (SCRIPT, include_str!("web/scan.js")),
        "/schemas.js" => (SCRIPT, include_str!("web/schemas.js")),
        "/search.js" => (SCRIPT, include_str!("web/search.js")),
        "/table.js" => (SCRIPT, include_str!("web/table.js")),
        "/topic-changes.js" => (SCRIPT, include_str!("web/topic-changes.js")),
        "/topics.js" => (SCRIPT, include_str!("web/topics.js")),
        "/traffic.js" => (SCRIPT, include_str!("web/traffic.js")),
        _ => return None,
    };
    Some(Response {
        kind,
        ..Response::text(200, text)
    })
}
