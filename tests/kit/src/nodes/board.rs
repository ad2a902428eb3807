//! The platform of every node in these tests.

use std::marker::PhantomData;

use coracle::{Array, Checksum, Platform, StateMachine, Storage, Volatile};

use super::seeded::Random;

/// A platform with state machine `M`, storage `S`, and a log of `BYTES` and `SLOTS`.
pub struct Board<M, S = Volatile, const BYTES: usize = 4096, const SLOTS: usize = 128>(
    PhantomData<(M, S)>,
);

impl<M: StateMachine, S: Storage, const BYTES: usize, const SLOTS: usize> Platform
    for Board<M, S, BYTES, SLOTS>
{
    type Memory = Array<BYTES, SLOTS>;
    type Random = Random;
    type Seal = Checksum;
    type Storage = S;
    type Machine = M;
    type Address = u32;
}
