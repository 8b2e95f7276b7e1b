//! The rule by which a node without an identity joins a cluster, forms one or waits, depending on the answers of its
//! seeds. Pure.

use std::collections::BTreeMap;

use onrush_raft::odd_voter_count;
use onrush_types::{ClusterId, NodeId};

/// The answer of one seed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum SeedAnswer {
    /// The seed is this process.
    ThisProcess,
    /// It does not belong to a cluster.
    Unclustered {
        /// It has the same list of seeds, character for character.
        has_same_seeds: bool,
    },
    /// It belongs to this cluster. `node` is 0 while it is still joining.
    Member {
        cluster: ClusterId,
        node: NodeId,
        /// The cluster from which the seed's was recovered or restored.
        replaces: Option<ClusterId>,
    },
    Unreachable {
        why: String,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum JoinDecision {
    /// There is a cluster. The seeds with these positions can admit this node.
    Join { cluster: ClusterId, seeds: Vec<usize> },
    /// There is none, and this node has to form it.
    Form,
    /// What is missing, as texts.
    Wait(Vec<String>),
}

/// The seeds belong to different clusters.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the seeds belong to two clusters: {first_seed} to {first}, {second_seed} to {second}. Start this node with the \
     seeds of the one that it should join"
)]
pub struct SeedConflict {
    first: ClusterId,
    first_seed: String,
    second: ClusterId,
    second_seed: String,
}

/// The number of voters when a cluster is formed by `seeds` nodes: the wanted number, or the largest odd one below.
pub fn formation_voters(wanted: u8, seeds: usize) -> usize {
    odd_voter_count(usize::from(wanted).min(seeds))
}

/// Decides after one round of requests, with one answer for each seed. Only one cluster is formed, because only the
/// lowest seed forms it, and only after all other seeds have answered that they belong to none and have the same
/// seeds.
pub(crate) fn decide(seeds: &[String], answers: &[SeedAnswer]) -> Result<JoinDecision, SeedConflict> {
    if let Some(known) = find_cluster(seeds, answers)? {
        return Ok(match known.members.is_empty() {
            false => JoinDecision::Join { cluster: known.cluster, seeds: known.members },
            true => JoinDecision::Wait(vec![format!("a member of cluster {}", known.cluster)]),
        });
    }
    let mut missing: Vec<_> =
        seeds.iter().zip(answers).filter_map(|(seed, answer)| missing_from(seed, answer)).collect();
    let lowest = seeds.iter().zip(answers).min_by_key(|(seed, _)| *seed);
    match lowest {
        Some((_, SeedAnswer::ThisProcess)) if missing.is_empty() => Ok(JoinDecision::Form),
        Some((_, SeedAnswer::ThisProcess)) | None => Ok(JoinDecision::Wait(missing)),
        Some((seed, _)) => {
            missing.push(format!("{seed}, the lowest seed, to form the cluster"));
            Ok(JoinDecision::Wait(missing))
        }
    }
}

/// The cluster that some seeds belong to.
struct KnownCluster {
    cluster: ClusterId,
    /// The positions of the seeds that can admit others.
    members: Vec<usize>,
}

fn find_cluster(seeds: &[String], answers: &[SeedAnswer]) -> Result<Option<KnownCluster>, SeedConflict> {
    let mut clusters = BTreeMap::new();
    let mut members = Vec::new();
    for (position, (seed, answer)) in seeds.iter().zip(answers).enumerate() {
        let SeedAnswer::Member { cluster, node, .. } = answer else { continue };
        clusters.entry(*cluster).or_insert(seed);
        if node.0 != 0 {
            members.push(position);
        }
    }
    let mut clusters = clusters.into_iter();
    match (clusters.next(), clusters.next()) {
        (Some((first, first_seed)), Some((second, second_seed))) => {
            Err(SeedConflict { first, first_seed: first_seed.clone(), second, second_seed: second_seed.clone() })
        }
        (only, _) => Ok(only.map(|(cluster, _)| KnownCluster { cluster, members })),
    }
}

/// What a seed lacks for the formation of a cluster.
fn missing_from(seed: &str, answer: &SeedAnswer) -> Option<String> {
    match answer {
        SeedAnswer::ThisProcess | SeedAnswer::Unclustered { has_same_seeds: true } | SeedAnswer::Member { .. } => None,
        SeedAnswer::Unclustered { has_same_seeds: false } => Some(format!(
            "{seed} (it was started with another list of seeds: give every node the same --seed list, in the same \
             order)"
        )),
        SeedAnswer::Unreachable { why } => Some(format!("{seed} ({why})")),
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    const UNCLUSTERED: SeedAnswer = SeedAnswer::Unclustered { has_same_seeds: true };

    fn seeds() -> Vec<String> {
        ["a:1", "b:1", "c:1"].map(str::to_owned).to_vec()
    }

    fn unreachable() -> SeedAnswer {
        SeedAnswer::Unreachable { why: "connection refused".to_owned() }
    }

    fn wait_reason(answers: &[SeedAnswer]) -> String {
        match decide(&seeds(), answers).unwrap() {
            JoinDecision::Wait(missing) => missing.join("; "),
            decision => panic!("{decision:?}"),
        }
    }

    #[test]
    fn only_the_lowest_seed_forms_a_cluster_and_only_if_all_others_agree() {
        let this = SeedAnswer::ThisProcess;
        assert_eq!(decide(&seeds(), &[this.clone(), UNCLUSTERED, UNCLUSTERED]), Ok(JoinDecision::Form));
        assert!(wait_reason(&[UNCLUSTERED, this.clone(), UNCLUSTERED]).contains("a:1, the lowest"));
        assert!(wait_reason(&[UNCLUSTERED, UNCLUSTERED, UNCLUSTERED]).contains("a:1, the lowest"), "not a seed");
        assert!(wait_reason(&[this.clone(), unreachable(), UNCLUSTERED]).contains("b:1 (connection refused)"));
        let with_other_seeds = SeedAnswer::Unclustered { has_same_seeds: false };
        assert!(wait_reason(&[this, UNCLUSTERED, with_other_seeds]).contains("c:1 (it was"));
    }

    #[test]
    fn the_lowest_seed_does_not_depend_on_the_order_of_the_list() {
        let seeds: Vec<_> = ["b:1", "a:1"].map(str::to_owned).to_vec();
        assert_eq!(decide(&seeds, &[UNCLUSTERED, SeedAnswer::ThisProcess]), Ok(JoinDecision::Form));
        assert_matches!(decide(&seeds, &[SeedAnswer::ThisProcess, UNCLUSTERED]), Ok(JoinDecision::Wait(_)));
    }

    #[test]
    fn a_single_seed_forms_a_cluster_at_once() {
        assert_eq!(decide(&["a:1".to_owned()], &[SeedAnswer::ThisProcess]), Ok(JoinDecision::Form));
    }

    #[test]
    fn a_known_cluster_is_joined_although_seeds_are_missing() {
        let cluster = ClusterId::new();
        let member = SeedAnswer::Member { cluster, node: NodeId(2), replaces: None };
        let decision = decide(&seeds(), &[SeedAnswer::ThisProcess, unreachable(), member.clone()]).unwrap();
        assert_eq!(decision, JoinDecision::Join { cluster, seeds: vec![2] });
        let joining = SeedAnswer::Member { cluster, node: NodeId(0), replaces: None };
        let answers = [SeedAnswer::ThisProcess, UNCLUSTERED, joining.clone()];
        assert!(wait_reason(&answers).contains(&cluster.to_string()));
        let decision = decide(&seeds(), &[joining, member, unreachable()]).unwrap();
        assert_eq!(decision, JoinDecision::Join { cluster, seeds: vec![1] });
    }

    #[test]
    fn the_error_for_two_clusters_names_a_seed_of_each() {
        let [first, second] =
            [1, 2].map(|node| SeedAnswer::Member { cluster: ClusterId::new(), node: NodeId(node), replaces: None });
        let error = decide(&seeds(), &[SeedAnswer::ThisProcess, first, second]).unwrap_err().to_string();
        assert!(error.contains("b:1") && error.contains("c:1"), "{error}");
    }

    #[test]
    fn the_number_of_voters_at_formation_is_odd() {
        let cases = [(3, 1, 1), (3, 2, 1), (3, 3, 3), (3, 4, 3), (5, 4, 3), (1, 9, 1), (7, 7, 7)];
        for (wanted, seeds, voters) in cases {
            assert_eq!(formation_voters(wanted, seeds), voters, "{wanted} of {seeds}");
        }
    }
}
