//! The building blocks of the level 9 formats: Postcard values, lists of them, and tables of packed rows.

use bytes::BytesMut;
use ferrymq_pages::{Row, Table, Unpacker};
use ferrymq_wire::{Fields, Malformed, Write};
use serde::{Serialize, de::DeserializeOwned};

use crate::saved::Pieces;

/// The rows per frame, and an upper bound on a frame's size in bytes.
const FRAME_ROWS: usize = 256;
const MAX_FRAME_BYTES: u32 = 64 << 10;

pub(crate) fn write_value(value: &impl Serialize, out: &mut BytesMut) {
    out.write_bytes(&postcard::to_allocvec(value).expect("all lists know their length, and a vector has room"));
}

pub(crate) fn read_value<T: DeserializeOwned>(from: &mut impl Fields, field: &'static str) -> Result<T, Malformed> {
    let bytes = from.bytes_within(field, u32::MAX)?;
    postcard::from_bytes(&bytes).map_err(|_| Malformed::Unknown { field, value: bytes.len() as u64 })
}

/// Reads a value that was written alone, or as a pair with an extension. A missing extension is the default.
pub(crate) fn read_extended<T: DeserializeOwned, X: DeserializeOwned + Default>(
    from: &mut impl Fields,
    field: &'static str,
) -> Result<(T, X), Malformed> {
    let bytes = from.bytes_within(field, u32::MAX)?;
    let malformed = |_: postcard::Error| Malformed::Unknown { field, value: bytes.len() as u64 };
    let (value, rest) = postcard::take_from_bytes::<T>(&bytes).map_err(malformed)?;
    let extension = if rest.is_empty() { X::default() } else { postcard::from_bytes(rest).map_err(malformed)? };
    Ok((value, extension))
}

pub(crate) fn save_list<E>(list: impl ExactSizeIterator<Item: Serialize>, out: &mut Pieces<'_, E>) -> Result<(), E> {
    out.fields().write_u64(list.len() as u64);
    for value in list {
        write_value(&value, out.fields());
        out.pass_on()?;
    }
    Ok(())
}

pub(crate) fn restore_list<T: DeserializeOwned, L: FromIterator<T>>(
    from: &mut impl Fields,
    field: &'static str,
) -> Result<L, Malformed> {
    (0..from.u64(field)?).map(|_| read_value::<T>(from, field)).collect()
}

/// Writes the same bytes for the same rows, however they are paged.
pub(crate) fn save_rows<R: Row, E>(table: &Table<R>, out: &mut Pieces<'_, E>) -> Result<(), E> {
    let mut rows = table.iter();
    loop {
        let (mut packed, mut count, mut before) = (Vec::new(), 0, None);
        for row in rows.by_ref().take(FRAME_ROWS) {
            row.pack(before.as_ref(), &mut packed);
            before = Some(row);
            count += 1;
        }
        out.fields().write_u32(count);
        if count == 0 {
            return Ok(());
        }
        out.fields().write_bytes(&packed);
        out.pass_on()?;
    }
}

/// Fills an empty table with rows whose keys ascend and that `accepts` finds valid.
pub(crate) fn restore_rows<R: Row>(
    from: &mut impl Fields,
    field: &'static str,
    table: &mut Table<R>,
    mut accepts: impl FnMut(&R) -> bool,
) -> Result<(), Malformed> {
    let mut last = None;
    loop {
        let count = from.u32(field)?;
        if count == 0 {
            return Ok(());
        }
        let bytes = from.bytes_within(field, MAX_FRAME_BYTES)?;
        let (mut packed, mut before) = (Unpacker::new(&bytes), None);
        for _ in 0..count {
            let row =
                R::unpack(before.as_ref(), &mut packed).ok_or(Malformed::Unknown { field, value: count.into() })?;
            ensure(last < Some(row.key()) && accepts(&row), field, row.key())?;
            last = Some(row.key());
            table.push(row.clone());
            before = Some(row);
        }
    }
}

pub(crate) fn ensure(is_valid: bool, field: &'static str, value: u64) -> Result<(), Malformed> {
    if is_valid { Ok(()) } else { Err(Malformed::Unknown { field, value }) }
}
