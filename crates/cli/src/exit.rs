//! Ends the process.

use std::{
    env,
    io::{self, Write as _},
    process,
};

/// Ends the process without the exit handlers of C++. They destroy the global state of RocksDB, so a thread that still
/// opens, compacts or closes a database would abort the process. Databases survive a stop at any moment.
pub(crate) fn exit(status: u8) -> ! {
    // Commands have reported their own failures to write.
    io::stdout().flush().ok();
    // The instrumented binary of `./x release` writes its profile in an exit handler.
    if env::var_os("LLVM_PROFILE_FILE").is_some() {
        process::exit(status.into());
    }
    signal_hook::low_level::exit(status.into())
}
