//! Cargo gives a dependency the features that the selected packages ask for. The tests of a single crate ask for fewer
//! than the workspace, and would compile hundreds of crates a second time. `./x test CRATE` also selects this package,
//! which asks for all of them. It has no tests, so neither it nor its other dependencies are built.

fn main() {}
