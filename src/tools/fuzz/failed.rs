//! Inputs that once failed, with the names of their targets. `cargo xtask fuzz` says where it keeps what fails: its bytes go here,
//! or what makes them, so that they are tried before all others from then on.

use crate::of_texts;

/// All of them.
pub(crate) fn inputs() -> Vec<(&'static str, Vec<u8>)> {
    vec![
        ("resources", nested_aliases().into_bytes()),
        ("resources", long_aliases().into_bytes()),
        // Without the first pattern nothing came by the second any more.
        ("routing", of_texts(&["shop.error.disk", "#", "#.error.#"])),
    ]
}

/// Lists in lists by their aliases, of which nobody counted how deep they are: there is not so much stack.
fn nested_aliases() -> String {
    let lists = (1..20_000).map(|level| format!("a{level}: &a{level} [*a{}]\n", level - 1));
    format!("a0: &a0 [x]\n{}", lists.collect::<String>())
}

/// Fifty thousand times a text of a hundred thousand letters.
fn long_aliases() -> String {
    format!("a: &a {}\nb: [{}]\n", "x".repeat(100_000), vec!["*a"; 50_000].join(", "))
}
