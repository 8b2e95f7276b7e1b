//! Copies follow the members of the cluster.

use tokio::time::sleep;

use super::{
    cluster::{Cluster, MOMENT},
    *,
};
use crate::CopySurvey;

/// New content that has exactly these holders.
fn content_held_by(cluster: &Cluster, holders: [u64; 3]) -> Vec<u8> {
    let placement = cluster.store(1).state.placement();
    let is_held =
        |content: &Vec<u8>| holders.iter().all(|id| placement.is_holder(NodeId(*id), artifact_of(content).digest));
    (0..).map(|number: u32| number.to_string().into_bytes()).find(is_held).unwrap()
}

#[tokio::test(start_paused = true)]
async fn nothing_is_lost_when_the_cluster_grows_is_replaced_and_shrinks_to_one_node() {
    let mut cluster = Cluster::start(3).await;
    cluster.upload(1, 6).await;
    for id in 4..=10 {
        cluster.join(id).await;
        cluster.upload(id, 2).await;
    }
    for id in 4..=10 {
        cluster.upload(id, 1).await;
        cluster.retire(id).await;
        assert!(cluster.fewest_copies() >= 2, "after node {id}");
    }
    for id in 1..=3 {
        cluster.join(id + 10).await;
        cluster.upload(id, 1).await;
        cluster.retire(id).await;
        assert!(cluster.fewest_copies() >= 2, "after node {id}");
    }
    for id in 11..=12 {
        cluster.upload(id, 1).await;
        cluster.retire(id).await;
    }
    assert_eq!((cluster.fewest_copies(), cluster.count_files()), (1, vec![cluster.uploads.len()]));
}

#[tokio::test(start_paused = true)]
async fn several_drained_nodes_do_not_rely_on_each_other() {
    let mut cluster = Cluster::start(3).await;
    cluster.upload(1, 5).await;
    cluster.config.max_total = ByteSize(1);
    cluster.config.max_artifact = ByteSize(1);
    cluster.join(4).await;
    sleep(MOMENT).await;
    (1..=3).for_each(|id| cluster.set_drained(id));

    let on_each = [1, 2, 3].map(|id| (NodeId(id), 5));
    for id in [1, 4] {
        let survey = cluster.survey(id).await;
        assert_eq!((&survey.last_copies, &survey.to_hand_over), (&on_each.into(), &on_each.into()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_damaged_copy_does_not_become_the_last_one() {
    let mut cluster = Cluster::start(2).await;
    let artifact = cluster.upload_content(1, b"hello".to_vec()).await;
    sleep(Duration::from_secs(60)).await;
    flip_last_bit(&cluster.path(1, artifact));
    cluster.retire(2).await;
    assert_eq!(cluster.nodes_with(b"hello"), [1]);
}

#[tokio::test(start_paused = true)]
async fn a_removal_starts_the_repair_immediately() {
    let mut cluster = Cluster::start(4).await;
    let content = content_held_by(&cluster, [1, 2, 3]);
    cluster.upload_content(1, content.clone()).await;
    sleep(Duration::from_secs(60)).await;
    cluster.stop(3);
    cluster.remove(3);
    sleep(MOMENT).await;
    assert_eq!(cluster.nodes_with(&content), [1, 2, 4]);
}

#[tokio::test(start_paused = true)]
async fn a_failed_repair_is_retried_soon() {
    let mut cluster = Cluster::start(2).await;
    let artifact = cluster.upload_content(1, b"hello".to_vec()).await;
    cluster.references.fail();
    cluster.join(3).await;
    sleep(Duration::from_millis(500)).await;
    cluster.references.set(&[artifact]);
    sleep(MOMENT).await;
    assert_eq!(cluster.nodes_with(b"hello"), [1, 2, 3]);
}

#[tokio::test(start_paused = true)]
async fn a_restart_moves_nothing_and_a_long_absence_does() {
    let mut cluster = Cluster::start(6).await;
    cluster.upload(1, 12).await;
    sleep(MOMENT).await;
    let before = cluster.count_files();

    // Gossip knows no other node yet.
    cluster.stop(5);
    let view = cluster.view.send_replace(Arc::new(ClusterView::empty(NodeId(0))));
    cluster.launch(5).await;
    sleep(Duration::from_secs(10)).await;
    cluster.view.send_replace(view);
    sleep(Duration::from_secs(240)).await;
    cluster.restart(5).await;
    sleep(Duration::from_secs(10)).await;
    assert_eq!(cluster.count_files(), before);

    cluster.stop(5);
    cluster.stop(1);
    assert!(cluster.survey(2).await.missing_copies > 0);
    sleep(cluster.config.replace_after + Duration::from_secs(10)).await;
    assert_eq!((cluster.fewest_copies(), cluster.survey(2).await.missing_copies), (3, 0));
}

#[tokio::test(start_paused = true)]
async fn an_upload_goes_to_its_holders() {
    let mut cluster = Cluster::start(7).await;
    let content = content_held_by(&cluster, [4, 5, 6]);
    cluster.upload_content(4, content.clone()).await;
    sleep(MOMENT).await;
    assert_eq!(cluster.nodes_with(&content), [4, 5, 6]);
}

#[tokio::test(start_paused = true)]
async fn an_upload_succeeds_while_all_of_its_holders_are_down() {
    let mut cluster = Cluster::start(7).await;
    let content = content_held_by(&cluster, [4, 5, 6]);
    cluster.stop(4);
    // Gossip has not noticed these yet.
    cluster.peers.set_down(5, true);
    cluster.peers.set_down(6, true);
    cluster.upload_content(1, content.clone()).await;
    assert!(cluster.nodes_with(&content).len() >= 2);
}

#[tokio::test(start_paused = true)]
async fn an_upload_is_never_acknowledged_on_drained_nodes_alone() {
    let mut cluster = Cluster::start(3).await;
    cluster.set_drained(1);
    cluster.stop(2);
    cluster.upload_content(1, b"hello".to_vec()).await;
    assert_eq!(cluster.nodes_with(b"hello"), [1, 3]);

    cluster.launch(2).await;
    cluster.set_drained(2);
    cluster.stop(3);
    let refused = cluster.store(1).put_on_quorum(stream_of(b"other"), |_| TIMEOUT).await.err().unwrap();
    assert!(refused.to_string().contains("drained"), "{refused}");
}

#[tokio::test(start_paused = true)]
async fn an_upload_makes_up_for_nodes_that_were_drained_before_it_had_a_name() {
    let cluster = Cluster::start(6).await;
    let content = content_held_by(&cluster, [1, 2, 3]);
    let copies = cluster.store(1).put_on_quorum(stream_of(&content), |_| TIMEOUT).await.unwrap();
    (1..=3).for_each(|id| cluster.set_drained(id));
    copies.finish().await.unwrap();
    assert!(cluster.nodes_with(&content).iter().filter(|id| **id > 3).count() >= 2);
}

#[tokio::test(start_paused = true)]
async fn a_drain_neither_waits_for_dead_holders_nor_costs_a_copy() {
    let mut cluster = Cluster::start(3).await;
    cluster.upload(1, 8).await;
    for id in 4..=7 {
        cluster.join(id).await;
        cluster.stop(id);
    }
    cluster.join(8).await;
    sleep(MOMENT).await;
    cluster.retire(1).await;
    assert_eq!(cluster.fewest_copies(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_survey_is_cached_and_fails_without_the_references() {
    let mut cluster = Cluster::start(3).await;
    cluster.upload(1, 2).await;
    sleep(MOMENT).await;
    assert_eq!(*cluster.survey(2).await, CopySurvey::default());

    cluster.stop(1);
    cluster.stop(3);
    assert_eq!(*cluster.store(2).survey_copies(MOMENT).await.unwrap(), CopySurvey::default());
    let expected = CopySurvey { missing_copies: 2, last_copies: [(NodeId(2), 2)].into(), ..CopySurvey::default() };
    assert_eq!(*cluster.survey(2).await, expected);

    cluster.references.fail();
    assert!(cluster.store(2).survey_copies(Duration::ZERO).await.is_err());
    cluster.references.set(&[]);
    assert!(cluster.store(2).survey_copies(MOMENT).await.is_ok(), "a failure is not cached");
}

#[tokio::test]
async fn a_survey_names_the_function_whose_code_is_unavailable() {
    let fixture = Fixture::new(Config::default()).await;
    fixture.deploy(&[artifact_of(b"nowhere")]);
    let survey = fixture.store.survey_copies(Duration::ZERO).await.unwrap();
    assert!(survey.unavailable == 1 && survey.examples[0].starts_with("f0"), "{survey:?}");
    fixture.has_quorum.store(false, Ordering::Relaxed);
    assert!(fixture.store.survey_copies(Duration::ZERO).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn nodes_without_a_vote_or_the_role_storage_may_all_vanish() {
    let mut cluster = Cluster::start(3).await;
    cluster.upload(1, 6).await;
    for (id, roles) in [(4, "worker"), (5, "worker,ephemeral"), (6, "worker,control"), (7, "worker")] {
        cluster.join_as(id, roles).await;
    }
    sleep(cluster.config.collect_after * 3).await;
    assert_eq!(cluster.count_files(), [6, 6, 6, 0, 0, 0, 0], "joining moves nothing");

    for id in 4..=7 {
        cluster.upload(id, 3).await;
        cluster.stop(id);
        assert!(cluster.fewest_copies() >= 2, "after node {id}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_cache_neither_secures_an_upload_nor_hides_a_missing_copy() {
    let mut cluster = Cluster::start(3).await;
    cluster.join_as(4, "worker").await;
    cluster.join_as(5, "worker").await;
    cluster.stop(2);
    cluster.upload_content(4, b"hello".to_vec()).await;
    assert_eq!((cluster.nodes_with(b"hello"), cluster.survey(1).await.missing_copies), (vec![1, 3, 4], 1));

    sleep(cluster.config.collect_after * 3).await;
    assert_eq!(cluster.nodes_with(b"hello"), [1, 3], "the cached copy is deleted although a holder is down");

    cluster.stop(3);
    assert!(cluster.store(4).put_on_quorum(stream_of(b"other"), |_| TIMEOUT).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_full_cache_evicts_what_the_holders_have_and_nothing_else() {
    let mut cluster = Cluster::start(3).await;
    // Space for two uploads.
    cluster.config.max_total = ByteSize(12);
    cluster.config.max_artifact = ByteSize(12);
    cluster.join_as(4, "worker,ephemeral").await;
    for _ in 0..5 {
        cluster.upload(4, 1).await;
        sleep(MOMENT).await;
    }
    assert_eq!(cluster.count_files(), [5, 5, 5, 2]);

    sleep(Duration::from_secs(60)).await;
    for id in 1..=3 {
        fs::remove_file(cluster.path(id, artifact_of(b"blob 3"))).unwrap();
    }
    cluster.upload(4, 1).await;
    assert!(cluster.nodes_with(b"blob 3").contains(&4), "the last copy stays");
    assert_eq!(cluster.nodes_with(b"blob 4"), [1, 2, 3]);
}

#[tokio::test(start_paused = true)]
async fn a_former_voter_is_needed_until_its_copies_exist_elsewhere() {
    let mut cluster = Cluster::start(0).await;
    cluster.set_voters(&[1]);
    cluster.join_as(1, "worker").await;
    cluster.join_as(2, "worker").await;
    cluster.upload_content(1, b"hello".to_vec()).await;

    cluster.stop(2);
    cluster.set_voters(&[2]);
    sleep(cluster.config.collect_after * 3).await;
    assert_eq!(cluster.survey(1).await.last_copies, [(NodeId(1), 1)].into());

    cluster.launch(2).await;
    sleep(cluster.config.collect_after * 3).await;
    assert_eq!(cluster.nodes_with(b"hello"), [2]);
}
