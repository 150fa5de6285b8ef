//! Starts a controller and brokers as separate processes.

use crate::support::{Start, tool};
use std::path::Path;

pub const CLUSTER: &str = "bW9ja2NsdXN0ZXJpZDEyMw";
/// Node id of the controller. All other nodes are brokers.
const CONTROLLER: i32 = 100;

/// Formats the folders `dirs` in `folder` for a node.
pub fn format(folder: &Path, node: i32, cluster: &str, dirs: &[&str]) {
    let (role, listener, voters) = match node {
        CONTROLLER => ("controller", "CONTROLLER", "--standalone"),
        _ => ("broker", "PLAINTEXT", "--no-initial-controllers"),
    };
    let dirs: Vec<_> = dirs.iter().map(|dir| folder.join(dir).display().to_string()).collect();
    let text = format!(
        "process.roles={role}\nnode.id={node}\ncontroller.listener.names=CONTROLLER\nlisteners={listener}://127.0.0.1:1\n\
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n\
         controller.quorum.bootstrap.servers=127.0.0.1:1\nlog.dirs={}\n",
        dirs.join(",")
    );
    let file = folder.join(format!("{node}.properties"));
    tool::format(&file, &text, &format!("-t {cluster} {voters}"));
}

/// Configures the controller with its data in `folder/controller`.
pub fn controller(folder: &Path) -> Start {
    Start::bare()
        .set("process.roles", "controller")
        .set("node.id", &CONTROLLER.to_string())
        .set("controller.listener.names", "CONTROLLER")
        .set("listeners", "CONTROLLER://127.0.0.1:0")
        .set("controller.quorum.bootstrap.servers", "127.0.0.1:1")
        .set("log.dirs", &folder.join("controller").display().to_string())
}

/// Configures a broker whose controller listens on this port.
pub fn broker(start: Start, node: i32, controller: u16) -> Start {
    start
        .set("process.roles", "broker")
        .set("node.id", &node.to_string())
        .set("controller.listener.names", "CONTROLLER")
        .set(
            "listener.security.protocol.map",
            "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
        )
        .set(
            "controller.quorum.bootstrap.servers",
            &format!("127.0.0.1:{controller}"),
        )
}
