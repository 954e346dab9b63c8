//! Small changes that break programs, and others that do not.

use crate::comparison::compare;
use crate::workspace::{PROGRAM, Workspace};

/// Returns the breaks between two versions. In each, the crate `library` follows the program after `---`.
fn breaks(released: &str, current: &str) -> Vec<String> {
    let [released, current] = [released, current].map(|text| {
        let (program, library) = text.split_once("---").unwrap_or((text, ""));
        let mut workspace = Workspace::default();
        workspace.add_text(PROGRAM, program);
        workspace.add_text("library", library);
        workspace
    });
    compare(&released, &current, &[PROGRAM]).breaks
}

/// Each row has a version, a text in it with its replacement, and a part of the message.
#[track_caller]
fn check_breaks(rows: &[[&str; 4]]) {
    for [released, from, to, message] in rows {
        assert_eq!(breaks(released, released), [""; 0]);
        let found = breaks(released, &released.replacen(from, to, 1));
        assert!(found.iter().any(|text| text.contains(message)), "{released}: {from} to {to}: {found:?}");
    }
}

#[track_caller]
fn check_kept(rows: &[[&str; 2]]) {
    for [released, current] in rows {
        assert_eq!(breaks(released, current), [""; 0], "{released} to {current}");
    }
}

#[test]
fn a_changed_signature_is_a_break() {
    check_breaks(&[
        ["pub fn f(a: u32) {}", "u32", "u64", "tidegate::f was `fn(u32)`, and is `fn(u64)`"],
        ["pub fn f(a: u32) {}", "u32", "u32, b: bool", "tidegate::f was"],
        ["pub fn f() -> Option<u8> {}", "u8", "i8", "tidegate::f was"],
        ["pub fn f() -> &'static str {}", "'static", "'a", "tidegate::f was"],
        ["pub fn f() {}", "fn", "async fn", "tidegate::f was"],
        ["pub const fn f() {}", "const", "", "tidegate::f in constants is gone"],
        ["pub fn f<T: Clone>(a: T) {}", "Clone", "Clone + Send", "tidegate::f was"],
        ["pub fn f(a: impl Fn(u8) -> u8) {}", "-> u8", "-> bool", "tidegate::f was"],
        ["pub const A: u8 = 1;", "u8", "u16", "tidegate::A was"],
        ["const N: usize = 1; pub fn f() -> [u8; N] {}", "1", "2", "and is `fn() -> [u8; 2]`"],
        ["pub struct A; impl A { pub fn f(&self) {} }", "&self", "&mut self", "tidegate::A::f was"],
        ["pub struct A; impl A { pub fn f(&self) {} }", "pub fn", "pub(crate) fn", "tidegate::A::f is gone"],
        ["pub struct A<T>(T); impl<T> A<T> { pub fn f() {} }", "impl<T>", "impl<T: Copy>", "tidegate::A::f was"],
        ["pub struct A; #[doc(hidden)] impl A { pub fn f() {} }", "f()", "f(a: u8)", "tidegate::A::f was"],
    ]);
}

#[test]
fn the_same_text_for_another_type_is_a_break() {
    check_breaks(&[
        ["use std::io::Error; pub fn f(a: Error) {}", "io", "fmt", "and is `fn(std::fmt::Error)`"],
        ["type Id = u32; pub fn f(a: Id) {}", "u32", "u64", "tidegate::f was"],
        ["pub type R<T> = Result<T, u8>;", "u8", "u16", "tidegate::R as a type was"],
        [
            "pub mod a { pub struct A; } pub mod b { pub struct A; } use a::A; pub fn f(a: A) {}",
            "a::A",
            "b::A",
            "f was",
        ],
    ]);
}

#[test]
fn changed_fields_and_variants_are_breaks() {
    let fields = "pub struct A { pub a: u8 }";
    let variants = "pub enum A { B, C(u8), D { d: u8 } }";
    check_breaks(&[
        [fields, "u8", "u16", "tidegate::A.a was `u8`, and is `u16`"],
        [fields, "pub a", "pub b", "tidegate::A.a is gone"],
        [fields, "u8", "u8, pub b: u8", "tidegate::A: the fields cannot grow by `b`"],
        [fields, "u8", "u8, b: u8", "tidegate::A: the fields can no longer all be named"],
        [fields, "pub struct", "#[non_exhaustive] pub struct", "the fields can no longer all be named"],
        [fields, "A", "A<'a>", "tidegate::A was"],
        ["#[non_exhaustive] pub struct A { pub a: u8 }", "u8", "u16", "tidegate::A.a was"],
        [variants, "B, ", "", "tidegate::A::B is gone"],
        [variants, "B, ", "B, E, ", "tidegate::A: the variants cannot grow by `E`"],
        [variants, "B, ", "B(u8), ", "tidegate::A::B: the fields cannot grow by `0`"],
        [variants, "C(u8)", "C(u16)", "tidegate::A::C.0 was"],
        [variants, "d: u8", "d: u8, e: u8", "tidegate::A::D: the fields cannot grow by `e`"],
    ]);
}

#[test]
fn changed_traits_are_breaks() {
    let declared = "pub trait T: Send { fn f(&self); fn g(&self) {} }";
    check_breaks(&[
        [declared, "fn f(&self);", "fn f(&self); fn h();", "without a default cannot grow by `h`"],
        [declared, " {}", ";", "without a default cannot grow by `g`"],
        [declared, "f(&self)", "f(&self, a: u8)", "tidegate::T::f was"],
        [declared, "Send", "Send + Sync", "tidegate::T with its supertraits was"],
        ["#[derive(Clone, Copy)] pub struct A;", ", Copy", "", "tidegate::A as Copy is gone"],
        ["pub struct A; impl From<u8> for A {}", "u8", "u16", "tidegate::A as From<u8> is gone"],
        ["pub struct A; impl Iterator for A { type Item = u8; }", "u8", "u16", "tidegate::A as Iterator was"],
    ]);
}

#[test]
fn breaks_are_found_behind_reexports_and_signatures() {
    check_breaks(&[
        ["pub mod a { pub fn f() {} }", "pub mod", "mod", "tidegate::a is gone"],
        ["pub fn f() {}", "pub fn", "#[cfg(test)] pub fn", "tidegate::f is gone"],
        ["pub use library::a::{self, f}; --- pub mod a { pub fn f() {} }", ", f}", "}", "tidegate::f is gone"],
        ["pub use library::B as A; --- pub struct B(pub u8);", "u8", "u16", "tidegate::A.0 was"],
        ["pub use library::*; --- pub struct A(pub u8);", "u8", "u16", "tidegate::A.0 was"],
        ["pub use f::f; pub mod f { pub fn f(a: u8) {} }", "u8", "u16", "f was"],
        ["pub fn f() -> library::B {} --- pub struct B(pub C); pub enum C { D }", "D", "D, E", "library::C: the"],
    ]);
}

#[test]
fn items_may_move_and_change_their_names_behind_their_paths() {
    check_kept(&[
        [
            "pub struct A; impl A { pub fn f() -> Self {} } pub fn g(a: A) {}",
            "pub use library::B as A; pub fn g(a: library::B) {} \
             --- pub struct B; mod compat { use crate::B; impl B { pub fn f() -> B {} } }",
        ],
        [
            "pub struct A<T>(pub T); pub fn f(a: A<u8>) {}",
            "pub type A<T> = B<T>; pub struct B<U>(pub U); pub fn f(a: B<u8>) {}",
        ],
        ["pub fn f() -> library::A {} --- pub struct A;", "pub fn f() -> library::B {} --- pub struct B;"],
        ["pub mod a { pub fn f() {} }", "pub mod b { pub fn f() {} } pub use b as a;"],
    ]);
}

#[test]
fn the_spelling_of_a_signature_may_change() {
    check_kept(&[
        ["pub fn f(a: std::sync::Arc<u8>) {}", "use std::sync::Arc; pub const fn f(mut b: Arc<u8>,) { 1; }"],
        ["pub fn f<T: Clone>(a: &T) {}", "pub fn f<'a, U>(a: &'a U) where U: Clone {}"],
        ["pub fn f(a: Vec<u8>) {}", "type Bytes = Vec<u8>; pub fn f(a: Bytes) {}"],
        ["#[derive(Debug)] pub struct A;", "pub struct A; impl std::fmt::Debug for A {}"],
        ["pub struct A { pub a: u8, pub b: u8 }", "pub struct A { pub b: u8, pub a: u8 }"],
    ]);
}

#[test]
fn open_lists_may_grow_and_unstable_items_may_change() {
    check_kept(&[
        ["pub struct A { pub a: u8, b: u8 }", "pub struct A { pub a: u8, b: u16, pub c: u8 } pub fn new() {}"],
        ["#[non_exhaustive] pub struct A {}", "#[non_exhaustive] pub struct A { pub a: u8 }"],
        ["#[non_exhaustive] pub enum A { B }", "#[non_exhaustive] pub enum A { B, C }"],
        ["pub trait T { fn f(); }", "pub trait T { fn f() {} fn g() {} }"],
        ["pub struct A; impl A { fn f() {} #[doc(hidden)] pub fn g() {} }", "pub struct A;"],
        ["pub struct A; trait T {} impl T for A {} impl Drop for A {}", "pub struct A;"],
        ["pub(crate) fn f() {} mod a { pub fn g() {} } --- pub fn h() {}", ""],
        ["#[cfg(any(test, feature = \"testing\"))] pub fn f() {}", ""],
    ]);
}
