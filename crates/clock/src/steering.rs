//! Which time follows from the readings of the members' clocks. Pure.
//!
//! The time moves forward only as far as a majority of all members is ahead of it, and back only as far as a majority
//! is behind it. Every majority includes a right clock while most clocks are right, so the others cannot move it. This
//! holds for any subset of replies, and two members that disagree change nothing.
//!
//! All values are offsets: the time of a clock minus this node's monotonic clock, in milliseconds.

/// A system clock that is this close to the cluster's time is right.
pub(crate) const TOLERANCE_MS: u64 = 500;

/// A node without a confirmed time accepts that of a majority whose clocks differ by no more than this.
const MAX_SPREAD_MS: u64 = 5_000;

/// The offsets that a clock may have. A reply was written at some moment between the request and its arrival.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct OffsetRange {
    pub(crate) min: i64,
    pub(crate) max: i64,
}

impl OffsetRange {
    const fn exact(offset: i64) -> Self {
        Self { min: offset, max: offset }
    }

    pub(crate) fn nearest_to(self, offset: i64) -> i64 {
        offset.max(self.min).min(self.max)
    }
}

/// The clocks of another member.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PeerReading {
    pub(crate) system: OffsetRange,
    /// Its time of the cluster, if that is confirmed.
    pub(crate) confirmed: Option<OffsetRange>,
}

/// What a node knows after a round of requests.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Readings<'a> {
    /// Its time of the cluster, if that is confirmed.
    pub(crate) confirmed: Option<i64>,
    /// Its system clock.
    pub(crate) system: i64,
    /// The members that have replied.
    pub(crate) peers: &'a [PeerReading],
    /// The number of members that were asked, including this node. None while it does not know the members.
    pub(crate) members: Option<usize>,
    /// The latest confirmed time that it or one of the peers remembers.
    pub(crate) remembered: Option<i64>,
}

/// A node's time of the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Estimate {
    pub(crate) offset: i64,
    pub(crate) is_confirmed: bool,
}

/// The time after a round of requests.
pub(crate) fn steer(readings: Readings<'_>) -> Estimate {
    let Readings { confirmed, system, peers, members, remembered } = readings;
    let clocks: Vec<_> = peers.iter().map(|peer| peer.system).chain([OffsetRange::exact(system)]).collect();
    let agreed = members.and_then(|members| majority_range(&clocks, members));
    let known = confirmed.or_else(|| adopt_confirmed(peers, system));

    let (offset, is_confirmed) = match (known, agreed) {
        (Some(known), Some(agreed)) => (agreed.nearest_to(known), true),
        (Some(known), None) => (known, true),
        (None, Some(agreed)) if agreed.max.abs_diff(agreed.min) <= MAX_SPREAD_MS => (agreed.nearest_to(system), true),
        (None, _) => (guess(&clocks, remembered).map_or(system, |range| range.nearest_to(system)), false),
    };

    // A right system clock is more exact than any reply.
    let offset = if offset.abs_diff(system) <= TOLERANCE_MS { system } else { offset };
    Estimate { offset, is_confirmed }
}

/// The highest value that a majority of `members` has reached; none if there are fewer values than that.
pub(crate) fn reached_by_majority<T: Ord + Copy>(values: impl Iterator<Item = T>, members: usize) -> Option<T> {
    let mut values: Vec<_> = values.collect();
    values.sort_unstable();
    values.iter().rev().nth(members / 2).copied()
}

/// The range with the right time, if a majority of `members` has right clocks. None if fewer have replied.
fn majority_range(clocks: &[OffsetRange], members: usize) -> Option<OffsetRange> {
    let min = reached_by_majority(clocks.iter().map(|clock| clock.min), members)?;
    let max = reached_by_majority(clocks.iter().map(|clock| std::cmp::Reverse(clock.max)), members)?.0;
    Some(OffsetRange { min, max })
}

/// The earliest clock that is not before the `remembered` time, or else the median. A time that is too early only
/// delays work, while one that is too late expires it for good.
fn guess(clocks: &[OffsetRange], remembered: Option<i64>) -> Option<OffsetRange> {
    let is_possible = |clock: &&OffsetRange| {
        remembered.is_some_and(|remembered| clock.max.saturating_add_unsigned(MAX_SPREAD_MS) >= remembered)
    };
    let earliest = clocks.iter().filter(is_possible).min_by_key(|clock| clock.max).copied();
    earliest.or_else(|| majority_range(clocks, clocks.len()))
}

/// The median time of the members whose time is confirmed.
fn adopt_confirmed(peers: &[PeerReading], system: i64) -> Option<i64> {
    let confirmed: Vec<_> = peers.iter().filter_map(|peer| peer.confirmed).collect();
    majority_range(&confirmed, confirmed.len()).map(|range| range.nearest_to(system))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const YEAR: i64 = 365 * 86_400_000;

    fn unconfirmed_peer(system: i64) -> PeerReading {
        PeerReading { system: OffsetRange::exact(system), confirmed: None }
    }

    /// The first clock is this node's.
    fn steer_by(confirmed: Option<i64>, clocks: &[i64], members: usize) -> (i64, bool) {
        steer_remembering(None, confirmed, clocks, members)
    }

    fn steer_remembering(
        remembered: Option<i64>,
        confirmed: Option<i64>,
        clocks: &[i64],
        members: usize,
    ) -> (i64, bool) {
        let peers: Vec<_> = clocks[1..].iter().copied().map(unconfirmed_peer).collect();
        let estimate =
            steer(Readings { confirmed, system: clocks[0], peers: &peers, members: Some(members), remembered });
        (estimate.offset, estimate.is_confirmed)
    }

    #[test]
    fn an_unconfirmed_time_is_the_earliest_that_is_possible() {
        for (clocks, members, expected) in [
            (&[YEAR, 0][..], 3, 0),
            (&[0, YEAR], 3, 0),
            (&[YEAR, YEAR, 0], 5, 0),
            (&[-YEAR, 0], 3, 0),
            (&[YEAR, -YEAR, 0], 7, 0),
            (&[-YEAR], 3, -YEAR),
        ] {
            assert_eq!(steer_remembering(Some(-60_000), None, clocks, members), (expected, false), "{clocks:?}");
        }
    }

    #[test]
    fn a_step_is_followed_only_if_a_majority_of_all_members_has_made_it() {
        for step in [3_000, -3_000, YEAR, -YEAR] {
            for (clocks, members, expected) in [
                (&[step][..], 1, step),
                (&[step, 0], 2, 0),
                (&[0, step], 2, 0),
                (&[step, step], 2, step),
                (&[step], 3, 0),
                (&[step, 0, 0], 3, 0),
                (&[0, step, step], 3, step),
                (&[step, step, 0, 0], 4, 0),
                (&[step, step, 0], 5, 0),
            ] {
                assert_eq!(steer_by(Some(0), clocks, members), (expected, true), "{clocks:?} of {members}");
            }
        }
    }

    #[test]
    fn a_node_that_starts_confirms_only_the_time_of_a_majority() {
        assert_eq!(steer_by(None, &[YEAR], 1), (YEAR, true));
        assert_eq!(steer_by(None, &[YEAR], 3), (YEAR, false));
        assert_eq!(steer_by(None, &[YEAR, 0], 3), (YEAR, false));
        assert_eq!(steer_by(None, &[YEAR, 0, 0], 3), (0, true));
        assert_eq!(steer_by(None, &[YEAR, YEAR, 0], 5), (YEAR, false));
        assert_eq!(steer_by(None, &[YEAR, 0, 0], 7), (0, false), "a guess");
        assert_eq!(steer_by(None, &[20_000, 0, 9_000], 3), (9_000, true), "the median of unsynchronized clocks");
    }

    #[test]
    fn a_node_that_starts_adopts_the_confirmed_time_of_a_member() {
        let peer = PeerReading { system: OffsetRange::exact(YEAR), confirmed: Some(OffsetRange::exact(0)) };
        for members in [None, Some(2), Some(12)] {
            let estimate =
                steer(Readings { confirmed: None, system: -YEAR, peers: &[peer], members, remembered: None });
            assert_eq!(estimate, Estimate { offset: 0, is_confirmed: true }, "{members:?}");
        }
    }

    #[test]
    fn slow_replies_and_small_differences_leave_a_node_on_its_system_clock() {
        let slow = PeerReading { system: OffsetRange { min: -900, max: 10 }, confirmed: None };
        let estimate =
            steer(Readings { confirmed: Some(0), system: 0, peers: &[slow, slow], members: Some(3), remembered: None });
        assert_eq!(estimate.offset, 0);
        assert_eq!(steer_by(Some(0), &[400, 0, 0], 3), (400, true));
    }

    proptest! {
        #[test]
        fn a_minority_cannot_move_the_time_whichever_members_reply(
            members in 1..=12_usize,
            errors in prop::collection::vec(prop_oneof![-YEAR..-10_000, 10_000..YEAR, Just(YEAR)], 5),
            order in Just((0..12).collect::<Vec<usize>>()).prop_shuffle(),
            replies in 1..=12_usize,
            is_running: bool,
        ) {
            let clock = |member: &usize| if *member < (members - 1) / 2 { errors[*member] } else { 0 };
            let clocks: Vec<_> = order.iter().filter(|member| **member < members).take(replies).map(clock).collect();
            let (offset, is_confirmed) = steer_by(is_running.then_some(0), &clocks, members);
            prop_assert!(offset == 0 || !is_confirmed, "{offset} from {clocks:?}");
            prop_assert!(is_confirmed || clocks.len() < members, "{clocks:?}");
        }
    }
}
