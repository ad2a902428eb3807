//! The service that members of both versions run.

use coracle_server::Service;
use serde::{Deserialize, Serialize};

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Stock {
    pub total: u64,
    pub nested: Option<Option<u8>>,
}

#[derive(Serialize, Deserialize)]
pub enum Order {
    Add(u16),
    /// Adds a number that depends on the version of coracle.
    Skew,
}

impl Service for Stock {
    const NAME: &str = "stock";
    type Command = Order;
    type Response = (u64, Option<Option<u8>>);

    fn apply(&mut self, order: Order) -> Self::Response {
        match order {
            Order::Add(more) => self.total += u64::from(more),
            Order::Skew => {
                self.total += env!("CARGO_PKG_VERSION").bytes().map(u64::from).sum::<u64>();
            }
        }
        (self.total, self.nested)
    }
}
