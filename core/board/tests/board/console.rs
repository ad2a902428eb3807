//! The line protocol.

use crate::{MINIMAL, OTHER_SECRET, SECRET, accept, boot, boot_with, field, new_flash, send};

/// Every setting at its limit.
fn longest() -> String {
    let members = (1..=4).map(|n| format!("429496729{n}=192.168.100.20{n}:6553{n}"));
    format!(
        "id 4294967295\nmembers {}\njoin yes\naddress 192.168.101.200/24 192.168.101.254\n\
         port 65535\nwifi {}\npassword {}\nkeys member {SECRET} plain member {OTHER_SECRET}\n\
         timing 65533 65534 65535\npause 65535\n",
        members.collect::<Vec<_>>().join(" "),
        "é".repeat(16),
        " hunter2 ".repeat(7),
    )
}

#[test]
fn the_longest_settings_survive_a_reset() {
    let flash = new_flash();
    let mut board = boot(&flash);
    accept(&mut board, &(longest() + "save\n"));
    let mut again = boot(&flash);
    assert!(again.settings().is_some() && again.settings() == board.settings());
    assert_eq!(again.settings().unwrap().wifi.password, " hunter2 ".repeat(7).as_str());
    assert_eq!(field(&mut again, "address"), "192.168.101.200/24 192.168.101.254");
    assert_eq!(field(&mut again, "state"), "waiting");
}

#[test]
fn lines_may_end_with_cr_or_lf_or_both() {
    for end in ["\r", "\n", "\r\n", "\n\r"] {
        let mut board = boot(&new_flash());
        let input = format!("{MINIMAL}save\n").replace('\n', end);
        assert_eq!(send(&mut board, input), "# ok\r\n".repeat(5), "{end:?}");
        assert_eq!(field(&mut board, "wifi"), "home");
    }
}

#[test]
fn echoed_output_is_ignored() {
    let mut board = boot(&new_flash());
    accept(&mut board, &(longest() + "save\n"));
    let output = send(&mut board, "help\nstatus\nhello 7\nnonsense\n");
    assert_eq!(send(&mut board, &output), "");
    assert_eq!(send(&mut board, output.replace('\r', "^M")), "");
    assert_eq!(field(&mut board, "unsaved"), "no");
}

#[test]
fn secrets_are_never_printed() {
    let mut board = boot(&new_flash());
    let mistakes = format!(
        "{SECRET}\nkeys {SECRET}\nkey member {SECRET}\nkeys member {SECRET}0\nhello {SECRET}\n\
         hunter2\npasword hunter2\npassword hunter2\nid hunter2\nsave hunter2\n"
    );
    let output = send(&mut board, format!("{}status\nsave\nstatus\n{mistakes}", longest()));
    assert_eq!(output.matches("# error: ").count(), 10, "{output}");
    for secret in [&SECRET[..8], &OTHER_SECRET[..8], "hunter2"] {
        assert!(!output.contains(secret), "{output}");
    }
}

#[test]
fn typing_can_be_corrected() {
    let mut board = boot(&new_flash());
    accept(&mut board, MINIMAL);
    accept(&mut board, "AT+GMR\x15wifi café\x7fe!\x08\nerase\x03  save\n");
    assert_eq!(field(&mut board, "wifi"), "cafe");
}

#[test]
fn an_invalid_line_changes_nothing() {
    let mut board = boot(&new_flash());
    accept(&mut board, &format!("{MINIMAL}save\n"));
    let third = SECRET.replace('0', "1");
    for (line, why) in [
        ("id 0", "from 1"),
        ("id 4294967296", "from 1"),
        ("members", "write:"),
        ("members 1=host:9000", "IPv4"),
        ("members 1=127.0.0.1:9000", "loopback"),
        ("members 1=10.0.0.1:1 1=10.0.0.2:1", "same id"),
        ("members 1=1.0.0.1:1 2=1.0.0.1:2 3=1.0.0.1:3 4=1.0.0.1:4 5=1.0.0.1:5", "up to 4"),
        ("join", "write:"),
        ("address 10.0.0.3", "write:"),
        ("address 10.0.0.3/33", "prefix"),
        ("address 10.0.0.255/24", "of a host"),
        ("address 224.0.0.1/24", "of a host"),
        ("address 10.0.0.3/24 10.0.1.1", "gateway"),
        ("port 0", "from 1"),
        ("wifi", "1 to 32"),
        (&format!("wifi {}", "w".repeat(33)), "1 to 32"),
        ("password 1234567", "8 to 63"),
        (&format!("password {}", "p".repeat(64)), "8 to 63"),
        ("keys", "write:"),
        (&format!("keys member {}", &SECRET[1..]), "write:"),
        (&format!("keys client {SECRET}"), "member key"),
        (&format!("keys member {SECRET} member {SECRET}"), "the same"),
        (&format!("keys member {SECRET} member {OTHER_SECRET} member {third}"), "up to 2"),
        ("timing 50 50 300", "ascending"),
        ("timing 50 150", "ascending"),
        ("erase nothing", "no arguments"),
        ("wifi a\0b", "control"),
        ("wifi \x1b[A", "control"),
        (&format!("id 4{}5", " ".repeat(300)), "longer than"),
    ] {
        let output = send(&mut board, format!("{line}\n"));
        assert!(output.starts_with("# error: ") && output.contains(why), "{line}: {output}");
        assert_eq!(field(&mut board, "unsaved"), "no", "{line}");
    }
    assert!(send(&mut board, b"wifi \xff\n").contains("not UTF-8"));
}

#[test]
fn incomplete_or_contradictory_settings_are_not_saved() {
    let without = |line| MINIMAL.replace(&format!("{line}\n"), "");
    let missing = MINIMAL.lines().map(|line| (without(line), " first"));
    let contradictions = [
        ("id 2", "id or address"),
        ("address 10.0.0.2/24", "id or address"),
        ("address 10.0.1.3/24", "add a gateway"),
    ];
    let contradictions = contradictions.map(|(line, why)| (format!("{MINIMAL}{line}\n"), why));
    for (lines, why) in missing.chain(contradictions) {
        let flash = new_flash();
        let mut board = boot(&flash);
        accept(&mut board, &lines);
        assert!(send(&mut board, "save\n").contains(why), "{lines}");
        assert_eq!(flash.steps(), 0);
    }
}

#[test]
fn changes_apply_only_when_saved() {
    let flash = new_flash();
    let mut board = boot(&flash);
    accept(&mut board, &format!("{MINIMAL}save\nport 7\n"));
    assert_eq!([field(&mut board, "port"), field(&mut board, "unsaved")], ["9000", "yes"]);
    let steps = flash.steps();
    accept(&mut board, "discard\nsave\n");
    assert_eq!(flash.steps(), steps, "unchanged settings are not written again");
}

#[test]
fn another_wifi_network_does_not_get_the_old_password() {
    let mut board = boot(&new_flash());
    accept(&mut board, &format!("{MINIMAL}password 12345678\nsave\nwifi other\nsave\n"));
    assert_eq!(field(&mut board, "password"), "none");
}

#[test]
fn a_wired_board_needs_no_wifi_and_takes_none() {
    let mut board = boot_with(&new_flash(), false);
    assert!(send(&mut board, MINIMAL).ends_with("# error: this board has no Wi-Fi\r\n"));
    accept(&mut board, "save\n");
    assert!(!send(&mut board, "status\n").contains("wifi"));
}
