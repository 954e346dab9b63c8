//! Build script of the program: passes a linker script that groups the functions of the request path in one section.
//!
//! These functions are a small part of the program. Side by side, they cause fewer misses in the instruction cache and
//! the TLB.

use std::env::var;

fn main() {
    let is_optimized_for_linux =
        var("PROFILE").is_ok_and(|it| it == "release") && var("CARGO_CFG_TARGET_OS").is_ok_and(|it| it == "linux");
    // The default linkers, lld and GNU ld, read the script. mold and gold reject it.
    let flags = var("CARGO_ENCODED_RUSTFLAGS").unwrap_or_default();
    let has_own_linker =
        var("RUSTC_LINKER").is_ok() || ["linker", "fuse-ld", "ld-path"].iter().any(|it| flags.contains(it));
    if is_optimized_for_linux && !has_own_linker {
        let root = var("CARGO_MANIFEST_DIR").unwrap_or_default();
        println!("cargo::rustc-link-arg-bins=-T{root}/packaging/link/request-path.ld");
    }
    println!("cargo::rerun-if-changed=packaging/link/request-path.ld");
}
