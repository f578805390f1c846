use super::*;

#[test]
fn commands_are_read_as_they_were_written() {
    let queue = QueueId::new(5).unwrap();
    let mut writer = CommandWriter::default();
    writer.create(queue);
    writer.accept(queue, &[1, 2, 3]);
    writer.requeue(queue, 1, &[Unsettled { message: 4, returns: 2 }]);
    writer.take_back(queue, 3, &[Unsettled { message: 5, returns: 0 }], 8);
    writer.purge(queue, 9, &[4, 6]);
    writer.trim(queue, 7);
    writer.delete(queue);
    writer.delete_if(queue, DeleteIf { empty: true, term: Some(4) });
    writer.passing(queue);
    writer.passing_in(queue, 3);
    writer.renew(queue, 6);
    writer.all_made(queue);
    let mut from = Reader::new(writer.take());
    assert_eq!(Command::decode(&mut from), Ok(Command::Create { queue }));
    assert_eq!(Command::decode(&mut from), Ok(Command::Accept { queue, messages: Numbers::of(&[1, 2, 3]) }));
    assert_eq!(
        Command::decode(&mut from),
        Ok(Command::Requeue { queue, node: 1, returns: 2, term: None, messages: Numbers::of(&[4]) })
    );
    assert_eq!(
        Command::decode(&mut from),
        Ok(Command::Requeue { queue, node: 3, returns: 0, term: Some(8), messages: Numbers::of(&[5]) })
    );
    let purge = Command::Purge { queue, upto: 9, except: Numbers::of(&[4, 6]) };
    assert_eq!(Command::decode(&mut from), Ok(purge));
    assert_eq!(Command::decode(&mut from), Ok(Command::Trim { queue, upto: 7 }));
    assert_eq!(Command::decode(&mut from), Ok(Command::Delete { queue, only: DeleteIf::default() }));
    let only = DeleteIf { empty: true, term: Some(4) };
    assert_eq!(Command::decode(&mut from), Ok(Command::Delete { queue, only }));
    assert_eq!(Command::decode(&mut from), Ok(Command::Passing { queue, term: None }));
    assert_eq!(Command::decode(&mut from), Ok(Command::Passing { queue, term: Some(3) }));
    assert_eq!(Command::decode(&mut from), Ok(Command::Renew { queue, term: 6 }));
    assert_eq!(Command::decode(&mut from), Ok(Command::AllMade { upto: queue }));
    assert!(from.is_empty());
}

#[test]
fn a_writer_keeps_its_buffer_unless_a_large_command_was_taken() {
    for (first, rest, is_kept) in [
        (1024, 0, true),
        (2 * LARGE_BYTES, 0, false),
        (2 * LARGE_BYTES, 9, false),
        (2 * LARGE_BYTES, 2 * LARGE_BYTES, true),
    ] {
        let mut writer = CommandWriter::default();
        writer.out.put_bytes(1, first);
        writer.out.put_bytes(2, rest);
        let taken = writer.take_first(first);
        assert_eq!((taken.len(), !taken.is_unique()), (first, is_kept));
        assert_eq!(writer.take(), vec![2_u8; rest]);
        assert_eq!(!taken.is_unique(), first < LARGE_BYTES);
    }
}
