//! The model's commands as a datagram has them.

use coracle_machines::store::{self, Condition, Expected, LeaseId, List};

use super::{
    encoded,
    model::{Command, Life, Operation, Precondition, Value},
};

pub(super) fn encode(command: &Command) -> Vec<u8> {
    match command {
        Command::Set(key, value) => encoded(&store::Command::Set { key, value }),
        Command::Delete(key) => encoded(&store::Command::Delete { key }),
        Command::Change(conditions, operations) => {
            let (first, second) = (&mut vec![0; 8192], &mut vec![0; 8192]);
            let conditions = conditions.iter().map(|(key, is)| Condition { key, is: expected(is) });
            let conditions = List::write(conditions, first).unwrap();
            let operations = List::write(operations.iter().map(operation), second).unwrap();
            encoded(&store::Command::Change { conditions, operations })
        }
        Command::Transaction(conditions, operations) => {
            let conditions = conditions.iter().map(|(key, is)| Condition { key, is: expected(is) });
            let (mut first, mut second) = (vec![0; 8192], vec![0; 8192 + 32 * operations.len()]);
            let conditions = List::write_unbounded(conditions, &mut first).unwrap();
            let operations = operations.iter().map(operation);
            let operations = List::write_unbounded(operations, &mut second).unwrap();
            encoded(&store::Command::Transaction { conditions, operations })
        }
        Command::Lease(span) => encoded(&store::Command::Lease { span: *span }),
        Command::Release(lease) => encoded(&store::Command::Release(LeaseId(*lease))),
        Command::Piece(upload, offset, bytes) => {
            encoded(&store::Command::Piece { upload: *upload, offset: *offset, bytes })
        }
        Command::End(leases) => {
            let space = &mut [0; 1024];
            let leases = leases.iter().map(|lease| LeaseId(*lease));
            encoded(&store::Command::End { leases: List::write(leases, space).unwrap() })
        }
        Command::Limit(capacity) => encoded(&store::Command::Limit(*capacity)),
    }
}

fn expected(is: &Precondition) -> Expected<'_> {
    match is {
        Precondition::Absent => Expected::Absent,
        Precondition::Present => Expected::Present,
        Precondition::Version(version) => Expected::Version(*version),
        Precondition::Value(value) => Expected::Value(value),
    }
}

fn operation(operation: &Operation) -> store::Operation<'_> {
    let (key, value, life) = match operation {
        Operation::Set(key, value, life) => (key, value, life),
        Operation::Delete(key) => return store::Operation::Delete { key },
        Operation::DeletePrefix(prefix) => return store::Operation::DeletePrefix { prefix },
    };
    let value = match value {
        Value::Whole(value) => store::Value::Whole(value),
        Value::Pieces(upload, length) => store::Value::Pieces { upload: *upload, length: *length },
    };
    let life = match life {
        Life::Forever => store::Life::Forever,
        Life::Span(span) => store::Life::Span(*span),
        Life::Lease(lease) => store::Life::Lease(LeaseId(*lease)),
    };
    store::Operation::Set { key, value, life }
}
