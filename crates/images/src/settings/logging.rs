//! Log settings from the environment variables of a container image.

use crate::settings::Environment;
use crate::settings::variables::value;
use ottla_config::loggers::ROOT;
use ottla_node::broker::startup_lines::StartupLines;

/// The start-up lines that scripts around an image wait for, and the log levels that the user has set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImageLogging {
    pub startup_lines: StartupLines,
    /// Loggers and their levels.
    pub levels: Vec<(String, String)>,
}

impl ImageLogging {
    /// Reads the log levels from `KAFKA_LOG4J_ROOT_LOGLEVEL` and from `KAFKA_LOG4J_LOGGERS`, which is a list like
    /// `logger=LEVEL,other=LEVEL`.
    pub fn new(startup_lines: StartupLines, environment: &Environment) -> ImageLogging {
        let root = value(environment, "KAFKA_LOG4J_ROOT_LOGLEVEL").map(|level| (ROOT, level));
        let loggers = value(environment, "KAFKA_LOG4J_LOGGERS").unwrap_or_default();
        let loggers = loggers.split(',').filter_map(|entry| entry.split_once('='));
        let levels = root.into_iter().chain(loggers);
        ImageLogging {
            startup_lines,
            levels: levels
                .map(|(logger, level)| (logger.trim().to_owned(), level.trim().to_uppercase()))
                .collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_levels_are_read_from_environment_variables() {
        let environment =
            crate::settings::environment("KAFKA_LOG4J_ROOT_LOGLEVEL=warn KAFKA_LOG4J_LOGGERS=kafka=DEBUG,a.b=INFO");
        let levels = ImageLogging::new(StartupLines::Kafka, &environment).levels;
        let shown: Vec<String> = levels
            .iter()
            .map(|(logger, level)| format!("{logger}={level}"))
            .collect();
        assert_eq!(shown, ["root=WARN", "kafka=DEBUG", "a.b=INFO"]);
    }
}
