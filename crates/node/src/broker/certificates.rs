//! Reads PEM files again when they change, as when cert-manager renews a certificate.

use crate::services::Services;
use ottla_config::BrokerConfig;
use ottla_security::tls;
use ottla_system::{Tasks, spawn_blocking};
use std::sync::Arc;
use std::time::Duration;
use tracing::warn;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);

pub fn spawn(services: &Arc<Services>) -> Tasks<()> {
    let mut task = Tasks::new();
    task.spawn(watch(services.clone()));
    task
}

/// Files that were refused are tried again, because a certificate may arrive before its key or its first valid second.
async fn watch(services: Arc<Services>) {
    let mut logged = Vec::new();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if tls::stores(&services.metadata.config()).is_empty() {
            continue;
        }
        let services = services.clone();
        let refused = spawn_blocking(move || reload(&services)).await.unwrap_or_default();
        for reason in refused.iter().filter(|reason| !logged.contains(*reason)) {
            warn!("{reason}; the previous certificate stays in use");
        }
        logged = refused;
    }
}

fn reload(services: &Services) -> Vec<String> {
    // The lock keeps an older configuration from replacing the stores of a newer one.
    let _turn = services.security.reading_stores.lock();
    let config = services.metadata.config();
    if !tls::stores(&config).has_changed_pem_file() {
        return Vec::new();
    }
    let refused = tls::read_stores(&config, true).unwrap_or_else(|error| vec![error.to_string()]);
    Vec::from_iter(refused.iter().map(|reason| config.printable_reason("ssl.", reason)))
}

/// Returns when it has read changed files. A node may wait for the others just because its certificate is wrong.
pub async fn await_change_before_start(config: &BrokerConfig) {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if tls::stores(config).has_changed_pem_file()
            && tls::read_stores(config, false).is_ok_and(|refused| refused.is_empty())
        {
            return;
        }
    }
}
