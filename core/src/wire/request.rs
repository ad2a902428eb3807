//! Decodes clients' requests. The numbers are the variants' positions in `message.rs` and
//! `admin.rs`.

use super::reader::Reader;
use crate::admin::Change;
use crate::message::{Admin, Request, Want};
use crate::types::{Epoch, Incarnation, MemberId, SessionId};

pub(super) fn read_request(body: &[u8]) -> Option<Request<'_>> {
    let mut reader = Reader(body);
    let want = match reader.byte()? {
        0 => Want::Open,
        1 => Want::Command {
            session: SessionId(reader.varint()?),
            sequence: reader.varint()?,
            command: reader.slice()?,
        },
        2 => Want::Query { query: reader.slice()? },
        3 => Want::Status,
        4 => Want::Peers { first: reader.byte()? },
        5 => Want::Admin(read_admin(&mut reader)?),
        _ => return None,
    };
    let padding = reader.slice()?;
    reader.end(Request { want, padding })
}

fn read_admin(reader: &mut Reader<'_>) -> Option<Admin> {
    Some(match reader.byte()? {
        0 => Admin::Change(read_change(reader)?),
        1 => Admin::Transfer(reader.optional_id()?),
        2 => Admin::Members,
        3 => Admin::FoundAlone(Epoch(reader.fixed()?)),
        4 => Admin::Upgrade,
        _ => return None,
    })
}

fn read_change(reader: &mut Reader<'_>) -> Option<Change> {
    let (variant, id) = (reader.byte()?, reader.id()?);
    Some(match variant {
        0 => Change::Add {
            member: MemberId { id, incarnation: Incarnation(reader.fixed()?) },
            sizes: reader.sizes()?,
            address: reader.address()?,
            is_voter: reader.flag()?,
        },
        1 => Change::Remove(id),
        2 => Change::Promote(id),
        3 => Change::Demote(id),
        _ => return None,
    })
}
