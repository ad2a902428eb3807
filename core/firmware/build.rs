//! Passes the board's memory layout and the defmt linker script to the linker.

use std::{
    env, fs,
    path::{Path, PathBuf},
};

fn main() {
    let has = |board: &str| env::var_os(format!("CARGO_FEATURE_{board}")).is_some();
    let layout = match () {
        () if has("NUCLEO_H743") => "memory/nucleo-h743.x",
        () if has("PICO_W") => "memory/pico-w.x",
        () if has("EMULATED") => "memory/emulated.x",
        () => return,
    };
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo says where output goes"));
    let memory = fs::read_to_string(layout).expect("each board has its memory's layout");
    fs::write(out.join("memory.x"), memory + STACK).expect("memory.x can be written");
    println!("cargo:rustc-link-search={}", out.display());
    for argument in ["--nmagic", "-Tlink.x", "-Tdefmt.x"] {
        println!("cargo:rustc-link-arg-bins={argument}");
    }
    if has("PICO_W") {
        println!("cargo:rustc-link-arg-bins=-Tlink-rp.x");
        copy_wifi_program(&out);
    }
    println!("cargo:rerun-if-changed=memory");
}

/// Copies the firmware of the Pico's Wi-Fi chip, which is not free software and so is not included.
/// An image built without it logs an error and stops.
fn copy_wifi_program(out: &Path) {
    println!("cargo:rerun-if-env-changed=CYW43_FIRMWARE");
    let folder = env::var_os("CYW43_FIRMWARE").map(PathBuf::from);
    if folder.is_none() {
        println!("cargo:warning=CYW43_FIRMWARE names no folder: this image will have no Wi-Fi");
    }
    for name in ["43439A0.bin", "43439A0_clm.bin", "nvram_rp2040.bin"] {
        let bytes = folder.as_ref().map(|folder| {
            let path = folder.join(name);
            println!("cargo:rerun-if-changed={}", path.display());
            fs::read(&path).unwrap_or_else(|why| panic!("cannot read {}: {why}", path.display()))
        });
        fs::write(out.join(name), bytes.unwrap_or_default())
            .expect("a file of the build can be written");
    }
}

/// Places the stack below the statics, so that an overflow faults instead of corrupting them.
const STACK: &str = "
_stack_start = ORIGIN(STACK) + LENGTH(STACK);
_stack_end = ORIGIN(STACK);
";
