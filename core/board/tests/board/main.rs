//! A board on simulated flash, alone and beside two servers.

mod cluster;
mod console;
mod power;
mod promises;
mod seed;
mod silence;
mod slow_flash;

use std::cell::RefCell;
use std::sync::atomic::{AtomicU64, Ordering};

use coracle::Ticks;
use coracle_board::Chip;
use coracle_kit::flash::{nor, script};
use coracle_kit::nodes as kit;
use rand_core::SeedableRng;
use script::Chance;

type Nor = nor::Nor<1, 8, 1024>;
type Board = coracle_board::Board<'static, Nor, Chance>;

const PAGES: u32 = 5;
const SECRET: &str = "00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff";
const OTHER_SECRET: &str = "ffeeddccbbaa99887766554433221100ffeeddccbbaa99887766554433221100";
const MINIMAL: &str = "id 3\nmembers 1=10.0.0.1:9000 2=10.0.0.2:9000\nkeys plain\nwifi home\n";

fn new_flash() -> Nor {
    Nor::with_ecc(PAGES.try_into().unwrap())
}

/// Powers up a board with Wi-Fi.
fn boot(flash: &Nor) -> Board {
    boot_with(flash, true)
}

fn boot_with(flash: &Nor, has_wifi: bool) -> Board {
    static BOOTS: AtomicU64 = AtomicU64::new(0);
    let chip =
        Chip { flash: Box::leak(Box::new(RefCell::new(flash.clone()))), before_erase: &|| () };
    let random = Chance::seed_from_u64(BOOTS.fetch_add(1, Ordering::Relaxed));
    Board::new(chip, 0..PAGES * 1024, random, has_wifi, Ticks(0))
}

/// Types the input, and returns the output.
fn send(board: &mut Board, input: impl AsRef<[u8]>) -> String {
    let mut output = String::new();
    input.as_ref().iter().for_each(|byte| board.input(*byte, &mut output).unwrap());
    output
}

/// Types lines that must all succeed.
fn accept(board: &mut Board, lines: &str) {
    assert_eq!(send(board, lines), "# ok\r\n".repeat(lines.lines().count()), "{lines}");
}

fn field(board: &mut Board, name: &str) -> String {
    let status = send(board, "status\n");
    let value = status.lines().find_map(|line| line.strip_prefix(&format!("# {name}: ")));
    value.unwrap_or_else(|| panic!("no {name} in {status}")).to_owned()
}
