//! Requests for admission to an existing cluster.

use onrush_proto::{
    internal::{AdmitReply, AdmitRequest, join_client::JoinClient},
    status_code,
};
use onrush_raft::describe_status;
use onrush_trust::{JoinCredentials, bind_request_id};
use onrush_types::{ClusterId, Code, NodeId, RequestId};
use tokio::time::timeout;
use tonic::transport::Channel;
use tracing::info;
use uuid::Uuid;

use super::{Bootstrap, BootstrapError};
use crate::{
    NodeIdentity,
    data_dir::PendingJoin,
    join_messages::{read_cluster, read_issued_identity, write_request},
};

impl Bootstrap<'_> {
    /// Asks these seeds in turn to admit this node. The inner error says what is missing for now.
    pub(super) async fn join(
        &self,
        cluster: ClusterId,
        seeds: &[usize],
    ) -> Result<Result<NodeIdentity, Vec<String>>, BootstrapError> {
        let credentials = match &self.options.trust {
            Some(trust) => Some(trust.join_credentials()?.ok_or(BootstrapError::NoToken(cluster))?),
            None => None,
        };
        let join = self.prepare_join(cluster, credentials.as_ref())?;
        let mut missing = Vec::new();
        for &position in seeds {
            let seed = &self.options.seeds[position];
            match self.request_admission(self.clients[position].clone(), &join, credentials.as_ref()).await? {
                Ok(identity) => {
                    self.dir.write_identity(&identity)?;
                    info!(cluster = %identity.cluster, node = %identity.node, %seed, "joined the cluster");
                    return Ok(Ok(identity));
                }
                Err(why) => missing.push(format!("{seed} to admit it ({why})")),
            }
        }
        Ok(Err(missing))
    }

    /// Stores the request before it is sent, so that the same one is repeated after a crash.
    fn prepare_join(
        &self,
        cluster: ClusterId,
        credentials: Option<&JoinCredentials>,
    ) -> Result<PendingJoin, BootstrapError> {
        let name = &self.options.registration.name;
        if let Some(join) = self.dir.pending_join()? {
            if join.cluster != cluster {
                let seed = self.options.seeds.join(", ");
                return Err(BootstrapError::ForeignCluster { own: join.cluster, other: cluster, seed });
            }
            if join.name == *name {
                return Ok(join);
            }
        }
        let mut request = RequestId::new();
        if let Some(credentials) = credentials {
            let [a, b, c, d, ..] = *request.0.as_bytes();
            request = RequestId(Uuid::from_bytes(bind_request_id([a, b, c, d], &credentials.public_key)));
        }
        let join = PendingJoin { cluster, request, name: name.clone() };
        self.dir.write_pending_join(&join)?;
        self.context.set_cluster(cluster);
        Ok(join)
    }

    /// Sends the request to one member. The inner error is a reason to try again.
    async fn request_admission(
        &self,
        mut client: JoinClient<Channel>,
        join: &PendingJoin,
        credentials: Option<&JoinCredentials>,
    ) -> Result<Result<NodeIdentity, String>, BootstrapError> {
        let request = self.admit_request(join, credentials);
        let reply = match timeout(self.config.admit_timeout, client.admit(request)).await {
            Ok(Ok(reply)) => reply.into_inner(),
            Ok(Err(status)) if status_code(&status) == Code::Unauthenticated => {
                let why = status.message().to_owned();
                return Err(BootstrapError::Refused { cluster: join.cluster, code: Code::Unauthenticated, why });
            }
            Ok(Err(status)) => return Ok(Err(describe_status(&status))),
            Err(_) => return Ok(Err("no answer".to_owned())),
        };
        if let Some(refused) = reply.refused {
            // The cluster remembers its answer to this request, so the next one needs another id.
            self.dir.remove_pending_join()?;
            let code = Code::from_name(&refused.code).unwrap_or(Code::Internal);
            if code.properties().retryable {
                return Ok(Err(refused.why));
            }
            return Err(BootstrapError::Refused { cluster: join.cluster, code, why: refused.why });
        }
        self.accept_admission(join, reply)
    }

    fn admit_request(&self, join: &PendingJoin, credentials: Option<&JoinCredentials>) -> AdmitRequest {
        let registration = &self.options.registration;
        let request = AdmitRequest {
            request: write_request(join.request),
            name: join.name.to_string(),
            peer: registration.peer.clone(),
            all_roles: registration.roles.to_string(),
            previous_node: self.dir.previous_node(join.cluster).unwrap_or_default().0,
            levels: self.config.supported_versions().to_string(),
            ..Default::default()
        };
        match credentials {
            Some(credentials) => AdmitRequest {
                token: credentials.token.to_string(),
                secret: credentials.secret.expose().to_vec().into(),
                public_key: credentials.public_key.clone().into(),
                ..request
            },
            None => request,
        }
    }

    fn accept_admission(
        &self,
        join: &PendingJoin,
        reply: AdmitReply,
    ) -> Result<Result<NodeIdentity, String>, BootstrapError> {
        let cluster = read_cluster("AdmitReply", &reply.cluster).ok().flatten();
        if cluster != Some(join.cluster) || reply.node == 0 {
            return Ok(Err("it answered for another cluster".to_owned()));
        }
        let node = NodeId(reply.node);
        if let Some(trust) = &self.options.trust {
            let Some(issued) = reply.identity.and_then(read_issued_identity) else {
                let why = "it is not private, and this node is: start both with --insecure, or neither";
                return Ok(Err(why.to_owned()));
            };
            trust.install_identity(join.cluster, node, &issued)?;
        }
        Ok(Ok(NodeIdentity { cluster: join.cluster, node, name: join.name.clone(), formation: None, replaces: None }))
    }
}
