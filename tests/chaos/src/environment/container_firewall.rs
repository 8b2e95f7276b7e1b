//! Rules of nftables inside containers. The machine's own firewall is not touched.

use std::collections::BTreeSet;

use anyhow::ensure;

use crate::command::run;

/// A table of its own, because Docker keeps the rules for its name server in the container too.
const TABLE: &str = "ip chaos";

/// The containers that have rules.
#[derive(Default)]
pub(super) struct ContainerFirewall(BTreeSet<String>);

impl ContainerFirewall {
    /// Drops the packets that match an expression. The receiver does that: the sender's system call would fail.
    pub(super) async fn drop_incoming(&mut self, container: &str, packets: &str) -> anyhow::Result<()> {
        self.0.insert(container.to_owned());
        let chain = format!("add table {TABLE}; add chain {TABLE} input {{ type filter hook input priority 0; }}");
        run_nft(container, &format!("{chain}; add rule {TABLE} input {packets} counter drop")).await.map(drop)
    }

    /// Removes all rules.
    ///
    /// # Errors
    /// Also if there were rules and none has dropped a packet, because the fault has then tested nothing.
    pub(super) async fn remove_rules(&mut self) -> anyhow::Result<()> {
        let mut rules = String::new();
        while let Some(container) = self.0.pop_first() {
            rules += &run_nft(&container, &format!("list table {TABLE}")).await?;
            run_nft(&container, &format!("delete table {TABLE}")).await?;
        }
        ensure!(rules.is_empty() || has_dropped_packets(&rules), "no coverage: no packet was dropped by\n{rules}");
        Ok(())
    }
}

async fn run_nft(container: &str, commands: &str) -> anyhow::Result<String> {
    run(&["docker", "exec", "--user", "root", container, "nft", commands]).await
}

fn has_dropped_packets(rules: &str) -> bool {
    rules.split("counter packets ").skip(1).any(|count| !count.starts_with('0'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_counter_above_zero_shows_dropped_packets() {
        let unused = "udp dport 7071 counter packets 0 bytes 0 drop\n";
        assert!(!has_dropped_packets(unused));
        assert!(has_dropped_packets(&format!("{unused}ip saddr 172.18.0.2 counter packets 10 bytes 600 drop\n")));
    }
}
