//! `onrush confine` as an executable of its own: it is small, so it starts faster than `onrush`.

fn main() -> std::process::ExitCode {
    onrush_sandbox::run_init()
}
