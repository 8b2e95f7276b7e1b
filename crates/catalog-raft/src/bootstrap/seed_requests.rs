//! Requests to the seeds: which cluster they belong to.

use std::sync::Arc;

use futures::future::join_all;
use onrush_proto::{internal::join_client::JoinClient, peers::dial};
use onrush_seams::Network;
use onrush_types::NodeId;
use tokio::time::timeout;
use tonic::transport::Channel;

use super::{Bootstrap, BootstrapError, BootstrapOptions};
use crate::{
    Config,
    join_messages::{explain_seed_failure, read_cluster},
    seeds::SeedAnswer,
};

/// A client for each seed. It connects with its first request.
pub(super) fn connect(
    config: &Config,
    network: &Arc<dyn Network>,
    options: &BootstrapOptions,
) -> Result<Vec<JoinClient<Channel>>, BootstrapError> {
    if options.seeds.is_empty() {
        return Err(BootstrapError::NoSeeds);
    }
    let connect = |seed: &String| {
        let port = seed.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
        let invalid = |why: &str| BootstrapError::InvalidSeed { seed: seed.clone(), why: why.to_owned() };
        port.ok_or_else(|| invalid("expected HOST:PORT, such as 10.0.0.1:7071"))?;
        let channel = dial(network, seed, None, config.seed_timeout).map_err(|status| invalid(status.message()))?;
        Ok(JoinClient::new(channel))
    };
    options.seeds.iter().map(connect).collect()
}

impl Bootstrap<'_> {
    /// The answers of all seeds, in their order.
    pub(super) async fn ask_seeds(&self) -> Vec<SeedAnswer> {
        let seeds = self.options.seeds.iter().zip(&self.clients);
        join_all(seeds.map(|(seed, client)| self.ask_seed(seed, client.clone()))).await
    }

    async fn ask_seed(&self, seed: &str, mut client: JoinClient<Channel>) -> SeedAnswer {
        let reply = timeout(self.config.seed_timeout, async {
            // Distinguished from an unreachable host: in a compose file names appear late, and a misspelled one never
            // does.
            match self.network.resolve(seed).await {
                Ok(addresses) if addresses.is_empty() => return Err("its name has no address".to_owned()),
                Ok(_) => {}
                Err(error) => return Err(format!("its name does not resolve: {error}")),
            }
            client.hello(self.context.hello_request()).await.map_err(|status| explain_seed_failure(&status))
        });
        let reply = match reply.await {
            Ok(Ok(reply)) => reply.into_inner(),
            Ok(Err(why)) => return SeedAnswer::Unreachable { why },
            Err(_) => return SeedAnswer::Unreachable { why: "no answer".to_owned() },
        };
        if self.context.is_own_nonce(&reply.nonce) {
            return self.check_unique_address(seed).await;
        }
        match read_cluster("HelloReply", &reply.cluster) {
            Ok(Some(cluster)) => {
                let replaces = read_cluster("HelloReply", &reply.replaced_cluster).unwrap_or_default();
                SeedAnswer::Member { cluster, node: NodeId(reply.node), replaces }
            }
            Ok(None) => SeedAnswer::Unclustered { has_same_seeds: self.context.has_same_seeds(&reply.seeds_hash) },
            Err(error) => SeedAnswer::Unreachable { why: error.to_string() },
        }
    }

    /// Called for a seed that is this process. If its name also stands for other nodes, each of them would consider
    /// itself that seed and form a cluster.
    async fn check_unique_address(&self, seed: &str) -> SeedAnswer {
        let addresses = self.network.resolve(seed).await.unwrap_or_default();
        if addresses.len() < 2 {
            return SeedAnswer::ThisProcess;
        }
        for address in addresses {
            let Ok(channel) = dial(self.network, &address.to_string(), None, self.config.seed_timeout) else {
                continue;
            };
            let mut client = JoinClient::new(channel);
            let reply = timeout(self.config.seed_timeout, client.hello(self.context.hello_request())).await;
            if let Ok(Ok(reply)) = reply
                && !self.context.is_own_nonce(&reply.get_ref().nonce)
            {
                let why = format!("its name stands for several nodes ({address} is another one); name each by itself");
                return SeedAnswer::Unreachable { why };
            }
        }
        SeedAnswer::ThisProcess
    }
}
