//! A member that `tests/run` builds against the latest release. It answers each line of its input.

mod stock;

use std::time::Duration;

use coracle_server::Server;
use stock::{Order, Stock};

fn main() {
    let [_, id, members, folder] = &std::env::args().collect::<Vec<_>>()[..] else {
        panic!("usage: earlier ID MEMBERS FOLDER");
    };
    let member = Server::service(Stock::default()).id(id.parse().unwrap()).members(members);
    let member = member.data_dir(folder).log(64 << 10, 128).patience(Duration::from_secs(60));
    let node = member.compare_every(Duration::from_millis(50)).start().unwrap();
    for line in std::io::stdin().lines() {
        match line.unwrap().as_str() {
            "read" => println!("{:?}", node.read(|stock| stock.total).wait()),
            more => println!("{:?}", node.command(Order::Add(more.parse().unwrap())).wait()),
        }
    }
    node.stop().unwrap();
}
