//! Round-robin over the flows of a queue, each within its limits. Pure.

use std::collections::VecDeque;

use crate::rows::{CallsView, QueueName, Turn, WaitingRow};

/// Maximum number of flows per queue that one round visits. The next round continues with the rest.
const MAX_FLOWS: usize = 1_024;

/// The pseudo-flow of calls without a key, and of calls whose delay or backoff has just elapsed.
pub(crate) const UNKEYED: &str = "";

type FlowRows<'a> = Box<dyn Iterator<Item = WaitingRow> + 'a>;

/// Iterates over the due rows of a queue, visiting flows lazily.
pub(crate) struct FairRows<'a, 'q, A> {
    view: CallsView<'a>,
    queue: &'q QueueName,
    turn: Turn,
    /// How many calls of a flow may start.
    allowance: A,
    /// The flow that was visited last, in this round or an earlier one.
    pub(crate) cursor: String,
    /// The first flow visited. Reaching it again completes the cycle.
    first: Option<String>,
    visits_left: usize,
    /// The remaining rows of the visited flows.
    visited: VecDeque<FlowRows<'a>>,
}

impl<'a, 'q, A: FnMut(&str) -> usize> FairRows<'a, 'q, A> {
    pub(crate) const fn new(
        view: CallsView<'a>,
        queue: &'q QueueName,
        turn: Turn,
        cursor: String,
        allowance: A,
    ) -> Self {
        Self { view, queue, turn, allowance, cursor, first: None, visits_left: MAX_FLOWS, visited: VecDeque::new() }
    }

    fn visit_next_flow(&mut self) -> Option<FlowRows<'a>> {
        self.visits_left = self.visits_left.checked_sub(1)?;
        let flow = self.view.next_flow(self.queue, &self.cursor).unwrap_or_else(|| UNKEYED.to_owned());
        if self.first.as_ref() == Some(&flow) {
            self.visits_left = 0;
            return None;
        }
        self.first.get_or_insert_with(|| flow.clone());
        self.cursor.clone_from(&flow);

        if flow == UNKEYED {
            return Some(Box::new(self.view.due_rows(self.queue, self.turn)));
        }
        match (self.allowance)(&flow) {
            0 => Some(Box::new(std::iter::empty())),
            calls => Some(Box::new(self.view.flow_rows(self.queue, &flow).take(calls))),
        }
    }
}

impl<A: FnMut(&str) -> usize> Iterator for FairRows<'_, '_, A> {
    type Item = WaitingRow;

    fn next(&mut self) -> Option<WaitingRow> {
        loop {
            let mut rows = self.visit_next_flow().or_else(|| self.visited.pop_front())?;
            if let Some(row) = rows.next() {
                self.visited.push_back(rows);
                return Some(row);
            }
        }
    }
}
