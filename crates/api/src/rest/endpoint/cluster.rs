//! The endpoints of nodes and of the cluster as a whole.

use super::{Endpoint, EndpointSpec, REQUEST_ID, RequestBody, ResponseBody, read, write};

impl Endpoint {
    pub(super) const fn cluster_spec(self) -> EndpointSpec {
        match self {
            Self::Cluster => read(
                "/v1/cluster",
                "The state of the cluster as this node sees it; needs no quorum",
                ResponseBody::Json("Cluster"),
            ),
            Self::Audit => EndpointSpec {
                query: &[("tail", "integer"), ("since_ms", "integer"), ("follow", "boolean")],
                errors: &[400, 503],
                ..read(
                    "/v1/audit",
                    "The audit log of all nodes, one JSON document per line",
                    ResponseBody::Lines("AuditLine"),
                )
            },
            Self::SetVoters => EndpointSpec {
                request: RequestBody::Json("SetVoters"),
                errors: &[400, 409, 413, 502, 503],
                ..write("PUT", "/v1/cluster/voters", "Sets the number of voters: 1, 3, 5 or 7")
            },
            Self::Upgrade => EndpointSpec {
                request: RequestBody::Json("Upgrade"),
                errors: &[400, 409, 413, 502, 503],
                ..write("PUT", "/v1/cluster/upgrade", "Raises the cluster version now, or suspends upgrades")
            },
            Self::RotateKeys => EndpointSpec {
                response: ResponseBody::Json("KeysRotated"),
                ..write("POST", "/v1/cluster/keys", "Rotates the key for gossip and secrets on all nodes")
            },
            Self::CheckNode => EndpointSpec {
                errors: &[400, 404],
                ..read(
                    "/v1/nodes/{node}/check",
                    "Whether a node may be stopped now, and what it is still handing over",
                    ResponseBody::Json("NodeCheck"),
                )
            },
            _ => EndpointSpec {
                query: &[REQUEST_ID, ("force", "boolean")],
                ..write(
                    "DELETE",
                    "/v1/nodes/{node}",
                    "Drains and removes a node, unless data or a quorum would be lost",
                )
            },
        }
    }

    pub(super) const fn node_spec(self) -> EndpointSpec {
        match self {
            Self::Drain => write(
                "POST",
                "/v1/nodes/{node}/drain",
                "Drains a node: it finishes running calls and accepts no new ones until it restarts",
            ),
            Self::Undrain => write("POST", "/v1/nodes/{node}/undrain", "Lets a drained node accept calls again"),
            Self::Cordon => EndpointSpec {
                query: &[REQUEST_ID],
                ..write("POST", "/v1/nodes/{node}/cordon", "Excludes a node from scheduling, across restarts")
            },
            _ => EndpointSpec {
                query: &[REQUEST_ID],
                ..write("POST", "/v1/nodes/{node}/uncordon", "Includes a node in scheduling again")
            },
        }
    }
}
