//! What a deploy says about a program that has started: where it will behave differently than its author may expect.

use crate::{instance::ProcessTemplate, stop_signal};
use onrush_sandbox::Sandbox;

/// The warnings about a program that is ready.
pub(crate) fn list(template: &ProcessTemplate) -> Vec<String> {
    let mut warnings = Vec::new();
    if template.spec.process.container && matches!(template.sandbox, Sandbox::Unconfined) {
        let warning = "this machine cannot isolate the program (see `onrush doctor`), so unlike in production it has \
                       the machine's files, network and ports";
        warnings.push(warning.to_owned());
    }

    let image = template.files.image.as_ref().filter(|_| template.spec.is_image()).map(|image| &image.config);
    if let Some(image) = image.filter(|image| stop_signal::parse(&image.stop_signal).is_none()) {
        warnings.push(format!("STOPSIGNAL {:?} is not supported, so the program gets SIGTERM", image.stop_signal));
    }
    warnings
}
