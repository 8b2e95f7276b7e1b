//! Which lines of a followed log are new after a reconnection.

use std::{
    collections::{HashMap, HashSet},
    time::SystemTime,
};

use onrush_proto::v1::LogLine;

/// How far a log has been printed. Each connection begins with existing lines, which must not be printed twice.
pub(in crate::commands) struct LogPosition {
    started_ms: u64,
    /// The time of the last printed line of each node.
    printed_ms: HashMap<String, u64>,
    /// The nodes that have sent a new line on this connection. All their further lines are new.
    caught_up: HashSet<String>,
}

impl LogPosition {
    /// Lines up to now count as printed.
    pub(in crate::commands) fn starting_now() -> Self {
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        Self::new(u64::try_from(now.as_millis()).unwrap_or(u64::MAX))
    }

    fn new(started_ms: u64) -> Self {
        Self { started_ms, printed_ms: HashMap::new(), caught_up: HashSet::new() }
    }

    pub(in crate::commands) fn reconnect(&mut self) {
        self.caught_up.clear();
    }

    /// Records a line. Returns whether it is new.
    pub(in crate::commands) fn advance(&mut self, line: &LogLine) -> bool {
        let printed_ms = self.printed_ms.get(&line.node).copied().unwrap_or(self.started_ms);
        let is_new = line.at_ms > printed_ms || self.caught_up.contains(&line.node);
        if is_new {
            self.caught_up.insert(line.node.clone());
            self.printed_ms.insert(line.node.clone(), line.at_ms);
        }
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(node: &str, at_ms: u64) -> LogLine {
        LogLine { node: node.to_owned(), at_ms, ..LogLine::default() }
    }

    #[test]
    fn each_line_since_the_start_is_printed_once() {
        let mut position = LogPosition::new(100);
        let first = [line("a", 90), line("a", 110), line("a", 110)];
        assert_eq!(first.map(|line| position.advance(&line)), [false, true, true]);
        position.reconnect();
        let second = [line("a", 90), line("a", 110), line("b", 105), line("a", 120)];
        assert_eq!(second.map(|line| position.advance(&line)), [false, false, true, true]);
    }
}
