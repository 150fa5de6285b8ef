//! The commands with which a person at a terminal can try a broker that has just started.

use ottla_config::BrokerConfig;
use ottla_config::listener::SecurityProtocol;
use ottla_system::announce;
use ottla_tools::shell_word;
use std::io::IsTerminal;

const OPEN: &str = if cfg!(target_os = "macos") { "open" } else { "xdg-open" };

/// Prints nothing if a script reads the output, or in a container, whose addresses the user may not reach.
pub fn show(address: &str, web_ui_url: Option<&str>) {
    if !std::io::stdout().is_terminal() || ottla_images::is_inside() {
        return;
    }
    // After `cargo run`, the program is not on the PATH.
    let program = shell_word(&std::env::args_os().next().unwrap_or_default().to_string_lossy());
    let is_default =
        ["localhost:9092", "127.0.0.1:9092"].contains(&address) && std::env::var_os("OTTLA_BOOTSTRAP_SERVER").is_none();
    let server = if is_default {
        String::new()
    } else {
        format!(" --bootstrap-server {address}")
    };
    let topic = format!("greetings{server}");
    let page = match web_ui_url {
        Some(url) => format!("{OPEN} {url}"),
        None => format!("restart with --http 8080, then run: {OPEN} http://localhost:8080"),
    };
    announce(format!(
        "\nClients connect to {address}. Try these in another terminal:\n\n  \
         write:   echo hello | {program} produce {topic}\n  \
         read:    {program} consume {topic} --from-beginning --max-messages 1\n  \
         web UI:  {page}\n"
    ));
}

/// Whether the commands work without a file of client properties.
pub fn suit(config: &BrokerConfig) -> bool {
    let mut listeners = config.broker_listeners();
    config.roles.broker && listeners.all(|listener| listener.protocol == SecurityProtocol::Plaintext)
}
