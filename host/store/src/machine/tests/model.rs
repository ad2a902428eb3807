//! A slow store, written from its description alone. It has nothing but lists, which it searches.

use coracle_machines::{
    Refusal,
    store::{Capacity, Response},
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Command {
    Set(Vec<u8>, Vec<u8>),
    Delete(Vec<u8>),
    Change(Vec<(Vec<u8>, Precondition)>, Vec<Operation>),
    Transaction(Vec<(Vec<u8>, Precondition)>, Vec<Operation>),
    Lease(u64),
    Release(u64),
    Piece(u64, u32, Vec<u8>),
    End(Vec<u64>),
    Limit(Capacity),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Precondition {
    Absent,
    Present,
    Version(u64),
    Value(Vec<u8>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Set(Vec<u8>, Value, Life),
    Delete(Vec<u8>),
    DeletePrefix(Vec<u8>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Value {
    Whole(Vec<u8>),
    Pieces(u64, u32),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Life {
    Forever,
    Span(u64),
    Lease(u64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    Never,
    At(u64),
    With(u64),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Item {
    pub(super) key: Vec<u8>,
    pub(super) value: Vec<u8>,
    pub(super) version: u64,
    pub(super) end: End,
}

/// A change: what was set, or whether the key has ended instead of being deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Change {
    pub(super) version: u64,
    pub(super) key: Vec<u8>,
    pub(super) to: Result<Item, bool>,
}

#[derive(Clone, Debug)]
pub(super) struct Upload {
    number: u64,
    time: u64,
    index: u64,
    bytes: Vec<u8>,
}

#[derive(Clone, Debug)]
pub(super) struct Lease {
    pub(super) id: u64,
    pub(super) span: u64,
    /// Known to leaders only.
    pub(super) heard: u64,
    pub(super) is_ending: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Model {
    /// Sorted by key.
    pub(super) items: Vec<Item>,
    /// In the order in which they began.
    pub(super) leases: Vec<Lease>,
    pub(super) uploads: Vec<Upload>,
    pub(super) capacity: Capacity,
    pub(super) wanted: Capacity,
    pub(super) level: u8,
    pub(super) first_of_level_2: u64,
    pub(super) index: u64,
    pub(super) time: u64,
    pub(super) changes: Vec<Change>,
    /// The first version whose changes are reported.
    pub(super) from: u64,
    pub(super) office: u64,
}

impl Model {
    pub(super) fn new(wanted: Capacity) -> Self {
        Self {
            items: Vec::new(),
            leases: Vec::new(),
            uploads: Vec::new(),
            capacity: Capacity { keys: 65_536, bytes: 58_720_256 },
            wanted,
            level: 1,
            first_of_level_2: 0,
            index: 0,
            time: 0,
            changes: Vec::new(),
            from: 0,
            office: 0,
        }
    }

    pub(super) fn advance(&mut self, index: u64, time: u64) {
        if self.level == 1 {
            self.level = 2;
            self.first_of_level_2 = index;
            self.from = index;
            self.items.iter_mut().for_each(|item| item.version = index);
        }
        (self.index, self.time) = (index, time);
        self.uploads.retain(|upload| time < upload.time + 60_000);
        let mut due: Vec<(u64, Vec<u8>)> = Vec::new();
        for item in &self.items {
            if let End::At(deadline) = item.end
                && deadline <= time
            {
                due.push((deadline, item.key.clone()));
            }
        }
        due.sort();
        due.truncate(256);
        due.iter().for_each(|(_, key)| self.remove(key, true));
    }

    pub(super) fn apply(&mut self, command: &Command) -> Response {
        let before = self.clone();
        let mut deleted = None;
        let result = match command {
            Command::Set(key, value) => self.set(key, &Value::Whole(value.clone()), Life::Forever),
            Command::Delete(key) => {
                let was_there = self.get(key).is_some();
                self.remove(key, false);
                return Response::Deleted(was_there);
            }
            Command::Change(conditions, operations)
            | Command::Transaction(conditions, operations) => {
                for (number, (key, is)) in conditions.iter().enumerate() {
                    let item = self.get(key);
                    let holds = match (is, item) {
                        (Precondition::Absent, None) | (Precondition::Present, Some(_)) => true,
                        (Precondition::Version(version), Some(item)) => item.version == *version,
                        (Precondition::Value(value), Some(item)) => item.value == *value,
                        _ => false,
                    };
                    if !holds {
                        let condition = u8::try_from(number).unwrap();
                        let version = item.map_or(0, |item| item.version);
                        return Response::Unmet { condition, version };
                    }
                }
                operations.iter().try_for_each(|operation| match operation {
                    Operation::Set(key, value, life) => self.set(key, value, *life),
                    Operation::Delete(key) => {
                        self.remove(key, false);
                        Ok(())
                    }
                    Operation::DeletePrefix(prefix) => {
                        *deleted.get_or_insert(0) += self.remove_prefix(prefix);
                        Ok(())
                    }
                })
            }
            Command::Lease(span) if *span < 3000 => Err(Refusal::SpanTooShort),
            // At most one per key.
            Command::Lease(_) if self.leases.len() as u64 >= self.capacity.keys.min(65_536) => {
                Err(Refusal::TooManyLeases)
            }
            Command::Lease(span) => {
                let heard = self.time.max(self.office);
                let lease = Lease { id: self.index, span: *span, heard, is_ending: false };
                self.leases.push(lease);
                Ok(())
            }
            Command::Release(id) => return Response::Deleted(self.end_lease(*id, false)),
            Command::Piece(number, offset, bytes) => self.piece(*number, *offset, bytes),
            Command::End(leases) => {
                for id in leases {
                    self.end_lease(*id, true);
                }
                Ok(())
            }
            Command::Limit(capacity) => {
                self.capacity = *capacity;
                Ok(())
            }
        };
        match result {
            Ok(()) => deleted.map_or(Response::Done, Response::DeletedKeys),
            Err(refusal) => {
                *self = before;
                Response::Refused(refusal)
            }
        }
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&Item> {
        self.items.iter().find(|item| item.key == key)
    }

    /// The number of bytes of an upload that have arrived.
    pub(super) fn uploaded(&self, number: u64) -> Option<u32> {
        let upload = self.uploads.iter().find(|upload| upload.number == number)?;
        u32::try_from(upload.bytes.len()).ok()
    }

    pub(super) fn bytes(&self) -> usize {
        self.items.iter().map(|item| 4 + item.key.len() + item.value.len()).sum()
    }

    fn set(&mut self, key: &[u8], value: &Value, life: Life) -> Result<(), Refusal> {
        let (longest_key, longest_value) = if self.level == 1 { (64, 960) } else { (512, 1 << 20) };
        let length = match value {
            Value::Whole(value) => value.len(),
            Value::Pieces(_, length) => *length as usize,
        };
        if key.len() > longest_key {
            return Err(Refusal::KeyTooLong);
        }
        if length > longest_value {
            return Err(Refusal::ValueTooLong);
        }
        let value = match value {
            Value::Whole(value) => value.clone(),
            Value::Pieces(number, _) => {
                let place = self
                    .uploads
                    .iter()
                    .position(|upload| upload.number == *number && upload.bytes.len() == length);
                self.uploads.remove(place.ok_or(Refusal::MissingPieces)?).bytes
            }
        };
        let end = match life {
            Life::Forever => End::Never,
            Life::Span(span) => End::At(self.time + span + span / 100 + 1),
            Life::Lease(id) if self.leases.iter().all(|lease| lease.id != id) => {
                return Err(Refusal::NoSuchLease);
            }
            Life::Lease(id) => End::With(id),
        };
        let (keys, bytes) = (self.items.len(), self.bytes());
        self.items.retain(|item| item.key != key);
        let item = Item { key: key.to_vec(), value, version: self.version(), end };
        self.items.push(item.clone());
        self.items.sort_by(|left, right| left.key.cmp(&right.key));
        if self.items.len() > keys && self.items.len() as u64 > self.capacity.keys {
            return Err(Refusal::TooManyKeys);
        }
        if self.bytes() > bytes && self.bytes() as u64 > self.capacity.bytes {
            return Err(Refusal::OutOfSpace);
        }
        self.tell(key, Ok(item));
        Ok(())
    }

    fn remove(&mut self, key: &[u8], has_ended: bool) {
        if self.get(key).is_some() {
            self.items.retain(|item| item.key != key);
            self.tell(key, Err(has_ended));
        }
    }

    fn remove_prefix(&mut self, prefix: &[u8]) -> u64 {
        let count = self.items.len();
        for Item { key, .. } in self.items.clone() {
            let is_hidden = prefix.is_empty() && key.first() == Some(&0);
            if key.starts_with(prefix) && !is_hidden {
                self.remove(&key, false);
            }
        }
        (count - self.items.len()) as u64
    }

    fn end_lease(&mut self, id: u64, has_ended: bool) -> bool {
        let count = self.leases.len();
        self.leases.retain(|lease| lease.id != id);
        for item in self.items.clone() {
            if item.end == End::With(id) {
                self.remove(&item.key, has_ended);
            }
        }
        self.leases.len() < count
    }

    fn piece(&mut self, number: u64, offset: u32, bytes: &[u8]) -> Result<(), Refusal> {
        let there = self.uploads.iter().position(|upload| upload.number == number);
        let mut whole = match there {
            Some(place) if offset > 0 => self.uploads[place].bytes.clone(),
            _ => Vec::new(),
        };
        if offset as usize + bytes.len() > 1 << 20 {
            return Err(Refusal::ValueTooLong);
        }
        if whole.len() != offset as usize || offset > 0 && there.is_none() {
            return Err(Refusal::MissingPieces);
        }
        whole.extend(bytes);
        // Sorted by their last piece: the first one has waited longest.
        there.map(|place| self.uploads.remove(place));
        if self.uploads.len() == 16 {
            self.uploads.remove(0);
        }
        self.uploads.push(Upload { number, time: self.time, index: self.index, bytes: whole });
        Ok(())
    }

    fn version(&self) -> u64 {
        if self.level == 1 { 0 } else { self.index }
    }

    fn tell(&mut self, key: &[u8], to: Result<Item, bool>) {
        if self.level == 2 {
            self.changes.push(Change { version: self.index, key: key.to_vec(), to });
        }
    }

    pub(super) fn lead(&mut self, now: u64) {
        self.office = now;
        for lease in &mut self.leases {
            (lease.heard, lease.is_ending) = (now, false);
        }
    }

    pub(super) fn renew(&mut self, id: u64, now: u64) -> bool {
        let Some(lease) = self.leases.iter_mut().find(|lease| lease.id == id) else { return true };
        if !lease.is_ending {
            lease.heard = now;
        }
        !lease.is_ending
    }

    /// The command that a leader would propose now.
    pub(super) fn errand(&mut self, now: u64) -> Option<Command> {
        if self.level == 1 {
            return None;
        }
        if self.capacity != self.wanted {
            return Some(Command::Limit(self.wanted));
        }
        if self.leases.iter().all(|lease| !lease.is_ending) {
            // No test history has more leases than one entry ends.
            assert!(self.leases.len() <= 64);
            for lease in &mut self.leases {
                lease.is_ending = lease.heard + lease.span <= now;
            }
        }
        let ending = self.leases.iter().filter(|lease| lease.is_ending);
        let ending: Vec<u64> = ending.map(|lease| lease.id).collect();
        let is_due = |item: &Item| matches!(item.end, End::At(deadline) if deadline <= now);
        let is_needed = !ending.is_empty() || self.items.iter().any(is_due);
        is_needed.then_some(Command::End(ending))
    }

    pub(super) fn snapshot(&self) -> Vec<u8> {
        let mut bytes = vec![self.level];
        // The integer is one times the initial value, and nothing more.
        bytes.extend([0, 1, 0, 1, 0, 0, 0]);
        if self.level == 1 {
            bytes.extend(u32::try_from(self.items.len()).unwrap().to_le_bytes());
            for item in &self.items {
                bytes.push(u8::try_from(item.key.len()).unwrap());
                bytes.extend(u16::try_from(item.value.len()).unwrap().to_le_bytes());
                bytes.extend(item.key.iter().chain(&item.value));
            }
            return bytes;
        }
        bytes.extend(self.first_of_level_2.to_le_bytes());
        bytes.extend(self.capacity.keys.to_le_bytes());
        bytes.extend(self.capacity.bytes.to_le_bytes());
        bytes.extend((self.items.len() as u64).to_le_bytes());
        for item in &self.items {
            bytes.extend(u16::try_from(item.key.len()).unwrap().to_le_bytes());
            bytes.extend(u32::try_from(item.value.len()).unwrap().to_le_bytes());
            bytes.extend(item.version.to_le_bytes());
            let (life, number) = match item.end {
                End::Never => (0, 0),
                End::At(deadline) => (1, deadline),
                End::With(lease) => (2, lease),
            };
            bytes.push(life);
            bytes.extend(number.to_le_bytes());
            bytes.extend(item.key.iter().chain(&item.value));
        }
        bytes.extend(u32::try_from(self.leases.len()).unwrap().to_le_bytes());
        for lease in &self.leases {
            bytes.extend([lease.id, lease.span].map(u64::to_le_bytes).as_flattened());
        }
        bytes.push(u8::try_from(self.uploads.len()).unwrap());
        let mut uploads = self.uploads.clone();
        uploads.sort_by_key(|upload| upload.number);
        for Upload { number, time, index, bytes: upload } in uploads {
            bytes.extend([number, time, index].map(u64::to_le_bytes).as_flattened());
            bytes.extend(u32::try_from(upload.len()).unwrap().to_le_bytes());
            bytes.extend(upload);
        }
        bytes
    }
}
