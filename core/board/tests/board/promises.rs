//! The flash images of releases, in `tests/promises/boards`. With `CORACLE_RECORD=COMMIT`, that of
//! this version is kept there.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;

use coracle::{Checksum, ClusterId, HardState, NodeId, Options, Ticks, Timing};
use coracle::{WITNESS_RECORD, Witness};
use coracle_flash::{Identity, LastRecord};
use rand_core::SeedableRng;

use crate::cluster::Cluster;
use crate::script::Chance;
use crate::{MINIMAL, Nor, OTHER_SECRET, PAGES, SECRET, accept, boot, field, new_flash};

#[test]
fn a_board_resumes_from_the_flash_of_every_release() {
    let files = fs::read_dir(KEPT).unwrap().map(|file| file.unwrap().path());
    let images: Vec<_> = files.filter(|it| it.extension().is_some_and(|it| it == "bin")).collect();
    assert!(!images.is_empty());
    for image in images {
        println!("{}", image.display());
        let vote = fs::read_to_string(image.with_extension("txt")).unwrap();
        resumes(&fs::read(image).unwrap(), &vote);
    }
}

#[test]
fn a_board_resumes_from_the_flash_of_this_version() {
    let mut cluster = Cluster::formed();
    cluster.elect_another();
    // The new leader commits its first entry with the board alone.
    cluster.run_until(|it| !vote(&it.flash).ends_with("seen 0 0\n"));
    accept(&mut cluster.board, &format!("{}save\n", settings()));
    let (image, vote) = (cluster.flash.bytes(), vote(&cluster.flash));
    if let Ok(commit) = std::env::var("CORACLE_RECORD") {
        for (extension, bytes) in [("bin", &image[..]), ("txt", vote.as_bytes())] {
            let path = Path::new(KEPT).join(format!("{commit}.{extension}"));
            File::create_new(path).unwrap().write_all(bytes).unwrap();
        }
    }
    resumes(&image, &vote);
}

/// The settings of every recorded image. None has its default.
fn settings() -> String {
    format!(
        "{MINIMAL}join yes\naddress 10.0.1.3/24 10.0.1.254\nport 9001\nwifi café\n\
         password correct horse\nkeys member {SECRET} plain member {OTHER_SECRET}\n\
         timing 60 200 400\npause 250\n"
    )
}

fn resumes(image: &[u8], expected: &str) {
    let mut typed = boot(&new_flash());
    accept(&mut typed, &format!("{}save\n", settings()));
    let flash = new_flash();
    flash.overwrite(image);
    // The second start reads what this version has written.
    for _ in 0..2 {
        let mut board = boot(&flash);
        assert!(board.settings() == typed.settings());
        assert_eq!(field(&mut board, "state"), "member");
        let shown = ["incarnation", "term"].map(|it| format!("{it} {}\n", field(&mut board, it)));
        assert!(expected.starts_with(&shown.concat()), "{shown:?}");
        assert_eq!(vote(&flash), expected);
    }
}

/// Describes the stored vote, of which the console shows only a part.
fn vote(flash: &Nor) -> String {
    let name = |name: &[u8; 8]| ClusterId(u64::from_le_bytes(*name));
    let owner = Identity { cluster: name(b"witness\0"), id: NodeId(0) };
    let opened = LastRecord::<_, WITNESS_RECORD>::open(flash.copy(), 2048..PAGES * 1024, owner);
    let record = opened.unwrap().1.unwrap();
    let options = Options::new(name(b"coracle\0"), NodeId(3), Timing::from_heartbeat(Ticks(50)));
    let (others, random) = ([NodeId(1), NodeId(2)], Chance::seed_from_u64(0));
    let witness: Witness<(), _, _, 4> =
        Witness::recover(&options, &others, Some(&record), random, Checksum).unwrap();
    let HardState { incarnation, term, epoch, vote, .. } = witness.hard_state();
    let vote = vote.map_or("none".to_owned(), |it| format!("{} {}", it.id.0, it.incarnation.0));
    let seen = witness.seen();
    format!(
        "incarnation {}\nterm {}\nepoch {}\nvote {vote}\nseen {} {}\n",
        incarnation.0, term.0, epoch.0, seen.term.0, seen.index.0
    )
}

const KEPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/promises/boards");
