//! The log of a process, on standard error: text for people, and the Elastic Common Schema (`ecs.rs`) for collectors.
//!
//! `FERRYMQ_LOG` replaces the default filter, for example with `debug` or `warn,ferrymq_amqp=info`.

mod ecs;

use std::io::{IsTerminal, stderr};

use tracing_subscriber::EnvFilter;

/// Starts the log of a command that people type. It has only errors.
pub fn start_for_command() {
    start_text(filter("error,openraft=off,lapin=off"));
}

/// Starts the log of a broker or an operator, on the pod `node`. It is text on a terminal, and JSON anywhere else.
pub fn start_for_service(name: &'static str, node: Option<String>) {
    let mut filter = filter("info,openraft=error");
    // Whoever asks for a quieter log does not mean to lose the audit trail.
    if let Ok(audit) = "ferrymq_overseer::audit=info".parse() {
        filter = filter.add_directive(audit);
    }
    if stderr().is_terminal() {
        return start_text(filter);
    }
    let format = ecs::Ecs { service: name, node };
    tracing_subscriber::fmt().with_ansi(false).with_env_filter(filter).with_writer(stderr).event_format(format).init();
}

fn start_text(filter: EnvFilter) {
    tracing_subscriber::fmt().with_env_filter(filter).with_writer(stderr).compact().init();
}

fn filter(default: &str) -> EnvFilter {
    EnvFilter::try_from_env("FERRYMQ_LOG").unwrap_or_else(|_| EnvFilter::new(default))
}
