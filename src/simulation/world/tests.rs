use super::*;
use crate::schedule::on_own_thread;

/// Five brokers that had a cluster. These have lost their volumes, and every lookup takes 5 s from now on.
async fn with_slow_lookups(emptied: &[u32]) -> World {
    let (plan, story) = (Plan { brokers: 5, extra: None }, Story::new(Instant::now()));
    let mut world = World::form(plan, Chance::new(1), story, Reach::new(Arc::default())).await.unwrap();
    world.links.look_up_slowly(Duration::from_secs(5));
    for &ordinal in emptied {
        world.kill(ordinal, Some(LOOK));
        world.new_volume(ordinal);
    }
    while world.up().len() < world.brokers.len() {
        world.pass(LOOK).await.unwrap();
    }
    world
}

#[test]
fn an_empty_broker_is_taken_in_where_every_lookup_is_slow() {
    let story = || async {
        let mut world = with_slow_lookups(&[4]).await;
        let until = Instant::now() + FORM_WITHIN;
        while !world.up().iter().all(|(_, node)| node.is_ready()) {
            assert!(Instant::now() < until, "it does not come to serve");
            world.pass(LOOK).await.unwrap();
        }
    };
    on_own_thread(1, None, story).unwrap();
}

#[test]
fn a_cluster_is_formed_while_its_operator_waits_where_every_lookup_is_slow() {
    let story = || async {
        let world = with_slow_lookups(&[0, 1, 2, 3, 4]).await;
        let begun = Instant::now();
        world.tell_to_form().await.unwrap();
        assert!(begun.elapsed() < Duration::from_secs(20), "it took {:?}", begun.elapsed());
    };
    on_own_thread(1, None, story).unwrap();
}

#[test]
fn no_calm_is_promised_while_a_broker_cannot_connect_though_another_fault_has_ended() {
    let story = || async {
        let (plan, story) = (Plan { brokers: 3, extra: None }, Story::new(Instant::now()));
        let mut world = World::form(plan, Chance::new(1), story, Reach::new(Arc::default())).await.unwrap();
        world.links.bar(0, 1);
        (0..3).for_each(|ordinal| world.reach.disturb(ordinal));
        world.reach.calm_all();
        let until = Instant::now() + Duration::from_secs(10);
        while Instant::now() < until {
            world.pass(LOOK).await.unwrap();
        }
        assert!(!world.reach.is_calm_since(Instant::now()));
    };
    on_own_thread(1, None, story).unwrap();
}
