use super::*;
use crate::{Coverage, Fault, schedule::on_own_thread};

/// Five brokers that had a cluster. These have lost their volumes, and every lookup takes 5 s from now on.
async fn with_slow_lookups(emptied: &[u32]) -> World {
    let (plan, story) = (Plan::plain(5), Story::new(Instant::now()));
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
        world.request_forming().await.unwrap();
        assert!(begun.elapsed() < Duration::from_secs(20), "it took {:?}", begun.elapsed());
    };
    on_own_thread(1, None, story).unwrap();
}

#[test]
fn no_calm_is_promised_while_a_broker_cannot_connect_though_another_fault_has_ended() {
    let story = || async {
        let (plan, story) = (Plan::plain(3), Story::new(Instant::now()));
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

async fn pass_seconds(world: &mut World, seconds: u64) {
    let until = Instant::now() + Duration::from_secs(seconds);
    while Instant::now() < until {
        world.pass(LOOK).await.unwrap();
    }
}

/// Three brokers, each of which leads its share.
async fn balanced() -> World {
    balanced_among(3).await
}

async fn balanced_among(brokers: u32) -> World {
    let (plan, story) = (Plan::plain(brokers), Story::new(Instant::now()));
    let mut world = World::form(plan, Chance::new(1), story, Reach::new(Arc::default())).await.unwrap();
    pass_seconds(&mut world, 20).await;
    assert!(shards_led(&world).iter().all(|led| *led > 0));
    world
}

fn shards_led(world: &World) -> Vec<u64> {
    world.up().iter().map(|(_, node)| node.statistics().shards.led).collect()
}

fn elections_won(world: &World) -> Vec<u64> {
    world.up().iter().map(|(_, node)| node.statistics().shards.elections_won).collect()
}

/// Every answer between this broker and the two others comes too late for a heartbeat.
fn delay_links_of(world: &World, ordinal: u32) {
    let (least, most) = (Duration::from_millis(200), Duration::from_millis(250));
    for other in [(ordinal + 1) % 3, (ordinal + 2) % 3] {
        world.links.slow_down(ordinal, other, least, most);
        world.links.slow_down(other, ordinal, least, most);
    }
}

#[test]
fn a_leader_with_a_slow_network_hands_over_and_gets_nothing_back_until_that_is_mended() {
    let story = || async {
        let mut world = balanced().await;
        let all: u64 = shards_led(&world).iter().sum();
        let slow = world.up().iter().position(|(_, node)| node.statistics().leads_catalogue).unwrap();

        delay_links_of(&world, u32::try_from(slow).unwrap());
        pass_seconds(&mut world, 25).await;
        let (led, won) = (shards_led(&world), elections_won(&world));
        assert_eq!((led[slow], led.iter().sum::<u64>()), (0, all));
        assert!(world.up().iter().enumerate().all(|(ordinal, (_, node))| ordinal == slow || node.is_ready()));
        pass_seconds(&mut world, 30).await;
        assert_eq!(elections_won(&world), won);

        world.links.heal();
        pass_seconds(&mut world, 20).await;
        assert!(shards_led(&world)[slow] > 0);
    };
    on_own_thread(1, None, story).unwrap();
}

#[test]
fn leadership_does_not_go_round_where_all_links_are_slow() {
    let story = || async {
        let mut world = balanced().await;
        (0..3).for_each(|ordinal| delay_links_of(&world, ordinal));
        pass_seconds(&mut world, 25).await;
        let won = elections_won(&world);
        pass_seconds(&mut world, 30).await;
        assert_eq!(elections_won(&world), won);

        world.links.heal();
        pass_seconds(&mut world, 20).await;
        assert!(world.is_whole().await);
    };
    on_own_thread(1, None, story).unwrap();
}

#[test]
fn a_broker_that_reaches_two_which_do_not_reach_each_other_leads_for_as_long_as_that_lasts() {
    let story = || async {
        let mut world = balanced().await;
        let all: u64 = shards_led(&world).iter().sum();

        world.links.cut(0, 1);
        world.links.cut(1, 0);
        pass_seconds(&mut world, 45).await;
        assert_eq!(shards_led(&world), [0, 0, all]);
        assert!(world.up().iter().all(|(_, node)| node.is_ready()));
        let won = elections_won(&world);
        pass_seconds(&mut world, 30).await;
        assert_eq!(elections_won(&world), won);

        world.links.heal();
        pass_seconds(&mut world, 20).await;
        assert!(shards_led(&world).iter().all(|led| *led > 0));
    };
    on_own_thread(1, None, story).unwrap();
}

async fn hand_over(world: &World, ordinal: u32) {
    let (process, node) = world.up().swap_remove(ordinal as usize);
    process.spawn(async move { node.hand_over().await }).await.unwrap();
}

#[test]
fn a_broker_that_is_to_stop_hands_over_though_its_links_are_slow() {
    let story = || async {
        let mut world = balanced().await;
        (0..3).for_each(|ordinal| delay_links_of(&world, ordinal));
        pass_seconds(&mut world, 25).await;
        let slow = (0..3_u32).max_by_key(|ordinal| shards_led(&world)[*ordinal as usize]).unwrap();
        // Nobody can follow it yet, and it hands over no more by itself from now on.
        hand_over(&world, slow).await;
        let (one, other) = ((slow + 1) % 3, (slow + 2) % 3);
        world.links.slow_down(one, other, Duration::ZERO, Duration::ZERO);
        world.links.slow_down(other, one, Duration::ZERO, Duration::ZERO);
        pass_seconds(&mut world, 3).await;
        assert!(shards_led(&world)[slow as usize] > 0);

        hand_over(&world, slow).await;
        assert_eq!(shards_led(&world)[slow as usize], 0);
    };
    on_own_thread(1, None, story).unwrap();
}

/// For so long, the links of the first broker are slow whenever it leads a shard.
async fn pass_with_narrow_uplink(world: &mut World, seconds: u64) {
    for _ in 0..seconds {
        if shards_led(world)[0] > 0 {
            delay_links_of(world, 0);
        } else {
            world.links.heal();
        }
        pass_seconds(world, 1).await;
    }
}

#[test]
fn leadership_stays_away_from_a_broker_whose_links_are_slow_whenever_it_leads() {
    let story = || async {
        let mut world = balanced().await;
        pass_with_narrow_uplink(&mut world, 90).await;
        let won = elections_won(&world);
        pass_with_narrow_uplink(&mut world, 120).await;
        assert_eq!((shards_led(&world)[0], elections_won(&world)), (0, won));
        assert!(world.up()[0].1.statistics().in_reserve);
    };
    on_own_thread(1, None, story).unwrap();
}

#[test]
fn a_broker_is_emptied_though_all_others_have_handed_over_and_run_on() {
    let story = || async {
        let mut world = balanced_among(4).await;
        for ordinal in 0..3 {
            hand_over(&world, ordinal).await;
        }
        let (process, node) = world.up().swap_remove(3);
        process.spawn(async move { node.drain(3, true).await.unwrap() }).await.unwrap();
        pass_seconds(&mut world, 60).await;
        assert!(shards_led(&world)[3] > 0, "the others may be about to stop");
        pass_seconds(&mut world, 100).await;
        assert_eq!(shards_led(&world)[3], 0);
        assert!(world.is_whole().await);
    };
    on_own_thread(1, None, story).unwrap();
}

#[test]
fn a_leader_with_a_slow_network_hands_over_though_all_others_are_in_reserve() {
    let story = || async {
        let mut world = balanced().await;
        hand_over(&world, 0).await;
        hand_over(&world, 1).await;
        pass_seconds(&mut world, 125).await;
        assert!(shards_led(&world)[2] > 0);

        delay_links_of(&world, 2);
        pass_seconds(&mut world, 25).await;
        assert_eq!(shards_led(&world)[2], 0);
    };
    on_own_thread(1, None, story).unwrap();
}

#[test]
fn a_damaged_journal_counts_until_its_broker_has_set_it_aside() {
    let story = || async {
        let mut world = balanced().await;
        let until = Instant::now() + 10 * FORM_WITHIN;
        while world.damaged.is_empty() {
            assert!(Instant::now() < until, "no bit that flips is one of a record");
            world.throw(Fault::FlipInJournal, &mut Coverage::default()).await;
            pass_seconds(&mut world, 20).await;
        }
        // A broker reads its newest segment as it starts.
        assert!(world.can_spare_a_volume().await.unwrap());

        // Any other would have gone unnoticed, and be there as the new one is.
        let (_, segment) = world.damaged.pop_first().unwrap();
        let (_, node) = world.up_at(1).unwrap().1.membership().unwrap();
        world.damaged.insert((node, segment));
        assert_eq!(world.unaware_of_damage(), Some(1));
        assert!(!world.can_spare_a_volume().await.unwrap());
    };
    on_own_thread(1, None, story).unwrap();
}
