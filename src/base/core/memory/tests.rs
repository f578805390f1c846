use tokio::time::timeout;

use super::*;

#[tokio::test(start_paused = true)]
async fn who_needs_more_than_there_is_waits_until_some_is_given_back() {
    let memory = Memory::new(100);
    let (mut first, mut second) = (memory.share(Work::Publishing), memory.share(Work::Publishing));
    assert!(first.try_take(60) && second.try_take(40));
    // It is nobody's turn yet.
    let mut third = memory.share(Work::Publishing);
    assert!(third.try_take(10) && !second.try_take(1));
    assert_eq!(memory.taken(), 110);
    let mut fourth = memory.share(Work::Publishing);
    {
        let mut waits = pin!(fourth.take(30));
        assert!(timeout(Duration::from_secs(1), &mut waits).await.is_err() && memory.is_short());
        first.give_back(40);
        waits.await;
    }
    assert_eq!(memory.taken(), 100);
    assert!(!memory.is_short());
    for is_short in [true, true, false, false] {
        memory.set_process_short(is_short);
        assert_eq!(memory.is_short(), is_short);
    }
    drop((first, second, third, fourth));
    assert_eq!(memory.taken(), 0);
}

#[tokio::test(start_paused = true)]
async fn those_who_hold_everything_and_do_not_go_on_keep_nobody_from_it() {
    let memory = Memory::new(100);
    let mut stuck = memory.share(Work::Publishing);
    assert!(stuck.try_take(100));
    let mut others = tokio::task::JoinSet::new();
    for _ in 0..10 {
        let mut share = memory.share(Work::Publishing);
        let memory = memory.clone();
        others.spawn(async move {
            for _ in 0..3 {
                share.take(20).await;
                tokio::task::yield_now().await;
                assert!(memory.taken() <= 160, "one at a time");
            }
        });
    }
    while let Some(done) = others.join_next().await {
        done.unwrap();
    }
    // Readers have turns of their own, whatever becomes of what they read.
    let mut publishing = memory.share(Work::Publishing);
    publishing.take(1).await;
    let (begun, mut readers) = (Instant::now(), [Work::Reading; 3].map(|work| memory.share(work)));
    for reader in &mut readers {
        reader.take(1).await;
    }
    // The first one has nobody before it.
    assert_eq!(begun.elapsed(), PACE * 2);
}

#[tokio::test(start_paused = true)]
async fn readers_that_keep_what_they_got_do_not_take_ever_more() {
    let memory = Memory::new(4 * BEYOND);
    let mut readers = Vec::new();
    for _ in 0..6 {
        let mut reader = memory.share(Work::Reading);
        reader.take(BEYOND).await;
        readers.push(reader);
    }
    let mut next = memory.share(Work::Reading);
    let mut waits = pin!(next.take(BEYOND));
    assert!(timeout(PACE * 1000, &mut waits).await.is_err());
    readers.pop();
    waits.await;
    assert_eq!(memory.taken(), 6 * BEYOND);
}

#[tokio::test(start_paused = true)]
async fn who_waits_for_much_keeps_nobody_from_a_little() {
    let memory = Memory::new(100);
    let [mut all, mut beyond, mut little] = [Work::Publishing; 3].map(|work| memory.share(work));
    let [mut some, mut much] = [Work::Reading; 2].map(|work| memory.share(work));
    assert!(some.try_take(1) && all.try_take(99) && beyond.try_take(1));
    let mut much = pin!(much.take(90));
    let mut little = pin!(little.take(10));
    for waits in [&mut much, &mut little] {
        assert!(timeout(Duration::ZERO, waits).await.is_err());
    }
    all.give_back(30);
    assert!(timeout(Duration::ZERO, &mut much).await.is_err());
    assert!(timeout(Duration::ZERO, &mut little).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn an_address_that_takes_all_that_it_can_leaves_half_to_others_and_they_do_not_wait_for_it() {
    let memory = Memory::new(100);
    let [greedy, modest] = [1, 2].map(|last| memory.part_of(IpAddr::from([10, 0, 0, last])));
    {
        let [mut idle, mut beyond, mut next] = [Work::Publishing; 3].map(|work| greedy.share(work));
        assert!(idle.try_take(50) && beyond.try_take(10));
        let mut waits = pin!(next.take(10));
        assert!(timeout(TURN, &mut waits).await.is_err());
        assert!(greedy.is_short() && !modest.is_short() && !memory.is_short());
        let mut others = modest.share(Work::Publishing);
        assert!(others.try_take(40) && others.until().is_none());
        assert_eq!((greedy.taken(), modest.taken(), memory.taken()), (60, 40, 100));
        drop(beyond);
        waits.await;
        memory.set_process_short(true);
        assert!(greedy.is_short() && modest.is_short());
    }
    assert_eq!((greedy.taken(), modest.taken(), memory.taken()), (0, 0, 0));
    drop((greedy, modest));
    assert!(memory.0.parts().is_empty());
}

#[tokio::test(start_paused = true)]
async fn whose_turn_it_is_among_its_own_has_all_of_it_once_there_is_memory() {
    let memory = Memory::new(100);
    let part = memory.part_of(IpAddr::from([10, 0, 0, 1]));
    let [mut others, mut ahead] = [Work::Publishing; 2].map(|work| memory.share(work));
    assert!(others.try_take(100) && ahead.try_take(1));
    let mut next = part.share(Work::Publishing);
    {
        let mut waits = pin!(next.take(60));
        assert!(timeout(TURN * 10, &mut waits).await.is_err());
        drop(others);
        waits.await;
    }
    assert_eq!(next.until(), Some(Instant::now() + TURN));
}

#[tokio::test(start_paused = true)]
async fn whose_turn_it_is_among_all_does_not_wait_for_one_of_its_address_that_waits_for_it() {
    let memory = Memory::new(100);
    let mut publishers = tokio::task::JoinSet::new();
    // With its next piece the first one fills the part of its address, and the second one goes beyond that.
    for (last, begun) in [(1, 20), (1, 20), (2, 30), (3, 30)] {
        let mut share = memory.part_of(IpAddr::from([10, 0, 0, last])).share(Work::Publishing);
        assert!(share.try_take(begun));
        publishers.spawn(async move {
            share.take(10).await;
            share.take(10).await;
        });
    }
    let mut ahead = memory.share(Work::Publishing);
    assert!(ahead.try_take(1));
    assert!(timeout(PACE, publishers.join_next()).await.is_err());
    drop(ahead);
    while let Some(done) = timeout(TURN * 10, publishers.join_next()).await.expect("they wait for each other") {
        done.unwrap();
    }
    assert_eq!(memory.taken(), 0);
}
