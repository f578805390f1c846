//! The requeue counts of a queue's messages, in a separate table that uses little memory however many were requeued.

use std::{mem, sync::Arc};

use ferrymq_pages::{At, PageStore, Row, Table, Unpacker, put_number};
use ferrymq_wire::{Fields, Malformed, Write};

use crate::saved::Pieces;

/// Messages per row. This makes a row about as large as a run.
const BLOCK: u64 = 16;
/// How many rows may be outside the pages. Such rows are never packed, and requeues continue while publishers wait for
/// memory.
const LAST_ROWS: usize = 7;

/// The requeue counts of consecutive messages. At least one is not zero.
#[derive(Debug, Clone)]
struct Block {
    /// Their numbers, divided by [`BLOCK`].
    index: u64,
    returns: [u32; BLOCK as usize],
}

impl Block {
    fn new(index: u64) -> Self {
        Self { index, returns: [0; BLOCK as usize] }
    }

    /// Returns the requeued messages and their counts.
    fn returned(&self) -> impl Iterator<Item = (u64, u32)> {
        let numbers = (0..BLOCK).map(move |offset| self.index * BLOCK + offset);
        numbers.zip(self.returns).filter(|(_, returns)| *returns > 0)
    }
}

/// Usually packs into one byte per message.
impl Row for Block {
    fn key(&self) -> u64 {
        self.index
    }

    fn pack(&self, before: Option<&Self>, out: &mut Vec<u8>) {
        put_number(out, self.index.wrapping_sub(before.map_or(0, |before| before.index)));
        self.returns.iter().for_each(|returns| put_number(out, u64::from(*returns)));
    }

    fn unpack(before: Option<&Self>, from: &mut Unpacker<'_>) -> Option<Self> {
        let mut block = Self::new(from.number()?.wrapping_add(before.map_or(0, |before| before.index)));
        for returns in &mut block.returns {
            *returns = u32::try_from(from.number()?).ok()?;
        }
        Some(block)
    }
}

/// How often each message was delivered and requeued.
#[derive(Debug, Default, Clone)]
pub(crate) struct Returns {
    blocks: Table<Block>,
    /// The number of messages that were requeued.
    messages: u64,
}

impl Returns {
    pub(crate) fn new(pages: Option<Arc<dyn PageStore>>) -> Self {
        Self { blocks: Table::new(pages), messages: 0 }
    }

    /// Returns 0 if the message was never requeued.
    pub(crate) fn get(&self, number: u64) -> u32 {
        let Some((_, block)) = self.blocks.with_key(number / BLOCK) else { return 0 };
        block.returns.get((number % BLOCK) as usize).copied().unwrap_or(0)
    }

    /// A count of 0 removes the message from the table.
    pub(crate) fn set(&mut self, number: u64, returns: u32) {
        let (at, mut block) = match self.blocks.with_key(number / BLOCK) {
            Some((at, block)) => (Some(at), block),
            None if returns == 0 => return,
            None => (None, Block::new(number / BLOCK)),
        };
        let Some(kept) = block.returns.get_mut((number % BLOCK) as usize) else { return };
        let before = mem::replace(kept, returns);
        if before == returns {
            return;
        }
        self.messages = self.messages + u64::from(returns > 0) - u64::from(before > 0);
        match at {
            Some(at) if block.returns == [0; BLOCK as usize] => {
                self.blocks.remove(at);
            }
            Some(at) => {
                self.blocks.update(at, |row| *row = block);
            }
            None => {
                self.blocks.insert(block);
                self.blocks.page_last(LAST_ROWS);
            }
        }
    }

    /// Forgets all messages up to a number.
    pub(crate) fn trim(&mut self, upto: u64) {
        while self.blocks.look(At::FIRST, |block| block.index < upto / BLOCK) == Some(true) {
            let Some(block) = self.blocks.pop_front() else { break };
            self.messages -= block.returned().count() as u64;
        }
        (upto - upto % BLOCK..=upto).for_each(|number| self.set(number, 0));
    }

    /// Whether a page is lost, so that a requeued message may appear as never requeued.
    pub(crate) fn is_broken(&self) -> bool {
        self.messages > 0 && self.blocks.is_broken()
    }

    pub(crate) fn unpacked_pages(&self) -> usize {
        self.blocks.unpacked_pages()
    }

    pub(crate) fn close_pages(&mut self) {
        self.blocks.close();
    }

    pub(crate) fn save<E>(&self, out: &mut Pieces<'_, E>) -> Result<(), E> {
        out.fields().write_u64(self.messages);
        for block in self.blocks.iter() {
            for (number, returns) in block.returned() {
                out.fields().write_u64(number);
                out.fields().write_u32(returns);
            }
            out.pass_on()?;
        }
        Ok(())
    }

    pub(crate) fn restore(from: &mut impl Fields, pages: Option<Arc<dyn PageStore>>) -> Result<Self, Malformed> {
        let mut all = Self::new(pages);
        for _ in 0..from.u64("returns")? {
            all.set(from.u64("number")?, from.u32("returns")?);
        }
        Ok(all)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use bytes::BytesMut;
    use ferrymq_wire::Reader;

    use super::*;
    use crate::saved;

    fn written(returns: &Returns) -> Vec<u8> {
        let mut out = Vec::new();
        saved::in_pieces(&mut out, |pieces| returns.save(pieces));
        out
    }

    /// As every build has written them.
    fn listed(map: &BTreeMap<u64, u32>) -> Vec<u8> {
        let mut out = BytesMut::new();
        out.write_u64(map.len() as u64);
        for (number, returns) in map {
            out.write_u64(*number);
            out.write_u32(*returns);
        }
        out.to_vec()
    }

    #[test]
    fn returns_are_saved_one_by_one_in_whatever_order_they_were_counted() {
        const ALL: u64 = 50_000;
        let orders: [fn(u64) -> u64; 3] = [|step| step, |step| ALL - step, |step| step * 7919 % ALL];
        for order in orders {
            let (mut returns, mut map) = (Returns::default(), BTreeMap::new());
            for number in (0..ALL).map(order) {
                let count = if number == 40_000 { u32::MAX } else { (number % 3) as u32 + 1 };
                returns.set(number, count);
                map.insert(number, count);
            }
            for number in (0..ALL).map(order).filter(|number| number % 1000 > 900) {
                returns.set(number, 0);
                map.remove(&number);
            }
            returns.trim(5_003);
            map.retain(|number, _| *number > 5_003);
            assert!(written(&returns) == listed(&map));
            let restored = Returns::restore(&mut Reader::new(listed(&map).into()), None).unwrap();
            for number in 0..=ALL + 1 {
                let expected = map.get(&number).copied().unwrap_or(0);
                assert_eq!((returns.get(number), restored.get(number)), (expected, expected), "{number}");
            }
            returns.trim(u64::MAX);
            assert!(returns.messages == 0 && returns.blocks.is_empty());
        }
    }
}
