//! Carries the reports of waiting rooms from this node's gateway to all others.

use std::time::Duration;

use onrush_proto::waiting_rooms::send_report;
use tokio::{task::JoinSet, time::timeout};
use tracing::debug;

use crate::{
    context::NodeContext,
    running_node::RunningNode,
    supervisor::{Stage, Supervisor},
};

/// Several reports follow within this time, so it also bounds those in flight to a dead node.
const SEND_TIMEOUT: Duration = Duration::from_secs(2);

/// Sends each report concurrently, so that a slow gateway delays no other.
pub(crate) fn start_room_reports(node: &RunningNode, context: &NodeContext, supervisor: &mut Supervisor) {
    let Some(mut reports) = node.gateway.as_ref().and_then(onrush_gateway::Gateway::room_reports) else { return };
    let me = context.me;
    let view = context.view.clone();
    let peers = context.connect_peers();
    let send_all = async move {
        let mut sends = JoinSet::new();
        while reports.changed().await.is_ok() {
            while sends.try_join_next().is_some() {}
            let messages = reports.borrow_and_update().clone();
            let view = view.borrow().clone();
            let gateways = view.alive().filter(|other| other.roles.gateway && other.id != me).map(|other| other.id);
            for (to, message) in gateways.flat_map(|to| messages.iter().map(move |message| (to, message.clone()))) {
                let peers = peers.clone();
                sends.spawn(timeout(SEND_TIMEOUT, async move {
                    if let Err(error) = send_report(&peers, me, to, message).await {
                        debug!(node = %to, %error, "report of waiting rooms not delivered");
                    }
                }));
            }
        }
    };

    let stop = supervisor.stop_of(Stage::Work);
    supervisor.spawn(Stage::Work, "reports of waiting rooms", async move {
        stop.run_until_cancelled(send_all).await;
        // The gateway ends before this stage does.
        stop.cancelled().await;
        Ok(())
    });
}
