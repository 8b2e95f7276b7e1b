//! The `STOPSIGNAL` of an image.

use rustix::process::Signal;

const NAMES: [(&str, Signal); 11] = [
    ("HUP", Signal::HUP),
    ("INT", Signal::INT),
    ("QUIT", Signal::QUIT),
    ("ABRT", Signal::ABORT),
    ("KILL", Signal::KILL),
    ("USR1", Signal::USR1),
    ("USR2", Signal::USR2),
    ("ALRM", Signal::ALARM),
    ("TERM", Signal::TERM),
    ("WINCH", Signal::WINCH),
    ("PWR", Signal::POWER),
];

/// Reads a signal as Docker does: a number, or a name in any case, with or without `SIG`. None for other signals than
/// the usual ones.
pub(crate) fn parse(text: &str) -> Option<Signal> {
    let text = text.trim().to_ascii_uppercase();
    if text.is_empty() {
        return Some(Signal::TERM);
    }
    let wanted = text.trim_start_matches("SIG");
    let found = NAMES.iter().find(|(name, signal)| *name == wanted || text.parse() == Ok(signal.as_raw()));
    found.map(|(_, signal)| *signal)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signal_is_a_name_or_a_number() {
        for text in ["SIGQUIT", "quit", "3"] {
            assert_eq!(parse(text), Some(Signal::QUIT), "{text}");
        }
        assert_eq!([parse(""), parse("SIGRTMIN+3"), parse("0")], [Some(Signal::TERM), None, None]);
    }
}
