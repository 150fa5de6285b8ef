//! Runs the nodes for `Cluster` and for the `ottla` binary. This is not part of the library's public API.

use crate::builder::{BinaryOptions, Builder};
use crate::controls::Controls;
use crate::error::Error;
use crate::nodes::{NodeAction, NodeStatus, Nodes};
use ottla_types::NodeId;
use std::sync::Arc;

/// Runs the nodes of a [`Builder`] and their control API. Its tasks run on the runtime that has prepared it, and the
/// nodes on threads of their own. Dropping it kills them.
pub struct Supervisor {
    pub(crate) nodes: Arc<Nodes>,
    controls: Option<Controls>,
}

impl Supervisor {
    /// Opens the ports and prepares the directories, on the caller's tokio runtime. No node runs yet.
    pub async fn prepare(builder: Builder, binary: BinaryOptions) -> Result<Supervisor, Error> {
        let socket = Controls::bind(&builder.controls)?;
        let nodes = Arc::new(Nodes::prepare(Builder { binary, ..builder }).await?);
        let controls = socket.map(|socket| Controls::new(socket, nodes.clone())).transpose()?;
        Ok(Supervisor { nodes, controls })
    }

    /// Starts all nodes. Returns when clients can connect, with the lines by which the first node would announce that.
    pub async fn start(&self) -> Result<Vec<String>, Error> {
        let lines = self.nodes.start().await?;
        self.controls.iter().for_each(Controls::serve);
        Ok(lines)
    }

    /// Resolves when a node that was started or restarted serves. That needs a majority of the controllers.
    pub async fn until_serving(&self, node: NodeId) -> Result<(), Error> {
        self.nodes.until_serving(node).await
    }

    /// Does something to a node. A restart has only begun when this returns.
    pub async fn act(&self, node: NodeId, action: NodeAction) -> Result<(), Error> {
        self.nodes.act(node, action).await
    }

    /// Resolves when a node in this process has ended by itself.
    pub async fn ended(&self) -> Result<(), Error> {
        self.nodes.ended().await
    }

    /// Stops all nodes cleanly.
    pub async fn stop(&self) -> Result<(), Error> {
        self.nodes.stop().await
    }

    /// The brokers and then the controllers, with their states.
    pub fn nodes(&self) -> Vec<NodeStatus> {
        self.nodes.statuses()
    }

    /// The value for `bootstrap.servers`.
    pub fn bootstrap_servers(&self) -> String {
        self.nodes.bootstrap_servers()
    }

    /// The address of the web UI that the builder asked for.
    pub fn web_ui_url(&self) -> Option<String> {
        self.nodes.web_ui_address().map(|address| format!("http://{address}"))
    }

    /// The value for `schema.registry.url`, once the nodes have started.
    pub fn schema_registry_url(&self) -> Option<String> {
        self.nodes.registry_url()
    }

    /// The address of the control API, such as `http://127.0.0.1:9099/v1`.
    pub fn controls_url(&self) -> Option<String> {
        self.controls.as_ref().map(Controls::url)
    }

    /// A report of the faults that chaos has injected so far.
    pub fn chaos_report(&self) -> Option<String> {
        self.nodes.faults.as_ref()?.chaos(|chaos| chaos.to_string())
    }

    pub(crate) async fn control(&self, method: &str, path: &str, json: &str) -> Result<String, Error> {
        let off = || Error::Option("the test controls are off; turn them on with Builder::test_controls".into());
        self.controls.as_ref().ok_or_else(off)?.call(method, path, json).await
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        self.nodes.kill_all();
    }
}
