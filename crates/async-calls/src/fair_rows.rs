//! The order in which the due calls of a queue start: its flows take turns, each within its limits. Pure.

use std::collections::VecDeque;

use crate::rows::{CallsView, QueueName, Turn, WaitingRow};

/// Flows of one queue that are visited in one round. The next round goes on with the others.
const MAX_FLOWS: usize = 1_024;

/// The name of the calls without a key, together with all those whose delay or backoff has just passed.
pub(crate) const UNKEYED: &str = "";

type FlowRows<'a> = Box<dyn Iterator<Item = WaitingRow<'a>> + 'a>;

/// The due rows of a queue. Flows are visited only as far as rows are taken.
pub(crate) struct FairRows<'a, 'q, A> {
    view: CallsView<'a>,
    queue: &'q QueueName,
    turn: Turn,
    /// How many calls of a flow may start.
    allowance: A,
    /// The flow that was visited last, in this round or an earlier one.
    pub(crate) cursor: String,
    /// The flow that was visited first. When it comes again, all were visited.
    first: Option<&'a str>,
    visits_left: usize,
    /// The further rows of the flows that were visited.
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
        let flow = self.view.next_flow(self.queue, &self.cursor).unwrap_or(UNKEYED);
        if self.first == Some(flow) {
            self.visits_left = 0;
            return None;
        }
        self.first.get_or_insert(flow);
        flow.clone_into(&mut self.cursor);

        if flow == UNKEYED {
            return Some(Box::new(self.view.due_rows(self.queue, self.turn)));
        }
        match (self.allowance)(flow) {
            0 => Some(Box::new(std::iter::empty())),
            calls => Some(Box::new(self.view.flow_rows(self.queue, flow).take(calls))),
        }
    }
}

impl<'a, A: FnMut(&str) -> usize> Iterator for FairRows<'a, '_, A> {
    type Item = WaitingRow<'a>;

    fn next(&mut self) -> Option<WaitingRow<'a>> {
        loop {
            let mut rows = self.visit_next_flow().or_else(|| self.visited.pop_front())?;
            if let Some(row) = rows.next() {
                self.visited.push_back(rows);
                return Some(row);
            }
        }
    }
}
