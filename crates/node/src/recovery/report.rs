//! What the surviving nodes have of each group, and which copy a recovery takes. Pure.

use onrush_types::Label;

/// The copies of one group. The catalog counts as a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupReport {
    /// `catalog`, `keys`, `objects` or `calls`.
    pub name: &'static str,
    /// Whether the catalog says that the group was formed, so that it can have data.
    pub is_formed: bool,
    /// One for each survivor, the node that is recovered first.
    pub copies: Vec<CopyReport>,
}

/// What one survivor has of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopyReport {
    /// The survivor's name.
    pub node: Label,
    /// Its copy.
    pub state: CopyState,
}

/// A survivor's copy of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CopyState {
    /// The node has none.
    Missing,
    /// It cannot be read, for this reason.
    Unreadable(String),
    /// It can be used.
    Stored {
        /// The last log entry: term, leader and index, in the order in which Raft compares them.
        log_end: [u64; 3],
        /// In milliseconds since 1970, if it is known.
        last_write_ms: Option<u64>,
        /// Functions of the catalog, or keys of a group of stores.
        entries: usize,
        /// Whether the node had left the group, which may have continued without it.
        has_left: bool,
    },
}

impl GroupReport {
    /// The index of the copy whose log ends at the highest position, as in an election; of equal copies, the first.
    pub fn best(&self) -> Option<usize> {
        let log_end = |(index, copy): (usize, &CopyReport)| match copy.state {
            CopyState::Stored { log_end, .. } => Some((index, log_end)),
            CopyState::Missing | CopyState::Unreadable(_) => None,
        };
        let usable = self.copies.iter().enumerate().rev().filter_map(log_end);
        usable.max_by_key(|(_, log_end)| *log_end).map(|(index, _)| index)
    }

    /// Why a recovery from these copies is known to lose data, or likely to.
    pub fn problem(&self) -> Option<String> {
        let name = self.name;
        let unreadable = self.copies.iter().find(|copy| matches!(copy.state, CopyState::Unreadable(_)));
        match (self.best().map(|index| &self.copies[index]), unreadable) {
            (Some(CopyReport { node, state: CopyState::Stored { has_left: true, .. } }), _) => {
                Some(format!("{node} had left the group {name}, so its copy lacks all writes since then"))
            }
            (Some(_), _) => None,
            (None, Some(CopyReport { node, .. })) => {
                Some(format!("the copy of the group {name} on {node} cannot be read, so the group would be empty"))
            }
            (None, None) => self.is_formed.then(|| {
                let nodes: Vec<_> = self.copies.iter().map(|copy| copy.node.as_str()).collect();
                format!(
                    "the cluster has the group {name}, but it is not on {}, so it would be empty",
                    nodes.join(" or ")
                )
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored(log_end: [u64; 3], has_left: bool) -> CopyState {
        CopyState::Stored { log_end, last_write_ms: None, entries: 0, has_left }
    }

    fn report(states: Vec<CopyState>) -> GroupReport {
        let copy = |(index, state)| CopyReport { node: format!("n{index}").parse().unwrap(), state };
        GroupReport { name: "keys", is_formed: true, copies: states.into_iter().enumerate().map(copy).collect() }
    }

    #[test]
    fn the_copy_that_would_win_an_election_is_taken() {
        let best = |states| report(states).best();
        assert_eq!(best(vec![stored([2, 1, 90], false), stored([3, 1, 7], false), CopyState::Missing]), Some(1));
        assert_eq!(best(vec![stored([3, 1, 7], false), stored([3, 1, 7], false)]), Some(0));
        assert_eq!(best(vec![CopyState::Unreadable(String::new()), stored([1, 1, 1], false)]), Some(1));
        assert_eq!(best(vec![CopyState::Missing]), None);
    }

    #[test]
    fn a_group_that_would_be_empty_or_outdated_is_a_problem() {
        let problem = |states| report(states).problem().unwrap_or_default();
        assert!(problem(vec![CopyState::Missing, CopyState::Missing]).contains("not on n0 or n1"));
        assert!(problem(vec![CopyState::Unreadable(String::new())]).contains("cannot be read"));
        assert!(problem(vec![stored([1, 1, 5], true), CopyState::Missing]).contains("n0 had left the group keys"));
        assert_eq!(problem(vec![stored([1, 1, 5], true), stored([1, 1, 9], false)]), "");
        assert_eq!(GroupReport { is_formed: false, ..report(vec![CopyState::Missing]) }.problem(), None);
    }
}
