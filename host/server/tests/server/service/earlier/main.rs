//! A member that `tests/run` builds against the latest release. It answers each line of its input:
//! `read`, `compact`, or a number to add.

mod ledger;
mod stock;

use std::io::stdin;
use std::time::Duration;

use coracle_server::Server;
use ledger::Ledger;
use stock::{Order, Stock};

fn main() {
    let [_, kind, id, members, folder] = &std::env::args().collect::<Vec<_>>()[..] else {
        panic!("usage: earlier stock|ledger ID MEMBERS FOLDER");
    };
    let serve = if kind == "stock" { serve_stock } else { serve_ledger };
    serve(id.parse().unwrap(), members, folder);
}

fn serve_stock(id: u32, members: &str, folder: &str) {
    let member = Server::service(Stock::default()).id(id).members(members);
    let member = member.data_dir(folder).log(64 << 10, 128).patience(PATIENCE);
    let node = member.compare_every(Duration::from_millis(50)).start().unwrap();
    for line in stdin().lines() {
        match line.unwrap().as_str() {
            "read" => println!("{:?}", node.read(|stock| stock.total).wait()),
            more => println!("{:?}", node.command(Order::Add(more.parse().unwrap())).wait()),
        }
    }
    node.stop().unwrap();
}

fn serve_ledger(id: u32, members: &str, folder: &str) {
    let member = Server::database(Ledger::open).id(id).members(members);
    let node = member.data_dir(folder).log(64 << 10, 128).patience(PATIENCE).start().unwrap();
    for line in stdin().lines() {
        match line.unwrap().as_str() {
            "read" => println!("{:?}", node.read().wait().map(|it| (it.total(), it.is_imported))),
            "compact" => println!("{:?}", node.compact().wait()),
            amount => println!("{:?}", node.command(amount.parse().unwrap()).wait()),
        }
    }
    node.stop().unwrap();
}

const PATIENCE: Duration = Duration::from_secs(60);
