//! Finds code that the snapshot engine would run without an error, and with another result than Node or Workers.

use crate::{
    graph::{Module, Target},
    problems::{Problems, V8_ADVICE},
    scan::{LocaleUse, NamedLocale},
    unresolved::describe_importers,
};

/// Packages that count requests in module variables by default, with the export that does so if it is only one.
const COUNTING_PACKAGES: [(&str, Option<&str>); 6] = [
    ("better-auth", None),
    ("better-auth/minimal", None),
    ("elysia-rate-limit", None),
    ("express-rate-limit", None),
    ("hono-rate-limiter", None),
    ("rate-limiter-flexible", Some("RateLimiterMemory")),
];

/// Starts the log lines of Better Auth, and so shows it in a finished bundle.
const BETTER_AUTH_SIGN: &str = "[Better Auth]";

/// Must match the engine's `intl/layout.js`.
pub(crate) const LOCALES: &str = "en-US en-AU en-CA en-GB en-IE en-IN cs-CZ da-DK de-DE de-AT de-CH es-ES es-MX fi-FI \
    fr-FR fr-CA hi-IN id-ID it-IT ja-JP ko-KR nb-NO nl-NL pl-PL pt-BR pt-PT ru-RU sv-SE tr-TR uk-UA vi-VN zh-CN zh-TW";

/// Other names of these locales, as in `intl/locales.js`.
const ALIASES: &str = "no no-NO zh-Hans zh-Hans-CN zh-Hant zh-Hant-TW";

/// The extensions of a tag that the engine applies.
const KEYWORDS: [&str; 5] = ["ca-gregory", "hc-", "kn", "nu-latn", "co-standard"];

/// The languages of `runtime/collation.js`.
pub(crate) const SORTED_LANGUAGES: &str = "cs da de en es fi fr id it nb nl no pl pt sv";

/// These have their own rules for upper and lower case.
const CASED_LANGUAGES: [&str; 4] = ["az", "el", "lt", "tr"];

/// With `is_chosen`, the project has named this engine, so there are only warnings.
pub(crate) fn report_wrong_results(modules: &[Module], is_chosen: bool, problems: &mut Problems) {
    let is_polyfilled = |name: &str| modules.iter().any(|it| it.compiled.scan.features.assigned_globals.contains(name));
    for (id, module) in modules.iter().enumerate() {
        let features = &module.compiled.scan.features;
        let mut found = Vec::from_iter(find_counter(module));
        found.extend(features.locales.iter().filter_map(|locale| Some((locale.offset, explain_locale(locale)?))));

        // Who writes such a test knows its other branch, but the user of a library does not.
        let probes = features.intl_probes.iter().filter(|probe| !module.is_authored() && !is_polyfilled(&probe.name));
        let explain = |name: &str| format!("the snapshot engine lacks {name}, so this code guesses in its place");
        found.extend(probes.map(|probe| (probe.offset, explain(&probe.name))));

        for (offset, why) in found {
            let remedy = if is_chosen { "" } else { ", or accept that with engine = \"snapshot\"" };
            let describe = || {
                module.file().describe(offset, &format!("{why}; {V8_ADVICE}{remedy}"))
                    + &describe_importers(modules, id)
            };
            if is_chosen { problems.add_warning(describe) } else { problems.add_error(describe) }
        }
    }
}

fn find_counter(module: &Module) -> Option<(u32, String)> {
    let imported = module.requests().filter(|(_, target)| matches!(target, Target::Module(_))).find(|(request, _)| {
        COUNTING_PACKAGES.iter().any(|(package, export)| {
            *package == request.specifier && export.is_none_or(|export| module.text.contains(export))
        })
    });
    let (offset, package) = match imported {
        Some((request, _)) => (request.offset, request.specifier.as_str()),
        None if module.is_generated() => (u32::try_from(module.text.find(BETTER_AUTH_SIGN)?).ok()?, "better-auth"),
        None => return None,
    };
    let why = format!(
        "unless it has a store, {package} counts requests in a module variable, which the snapshot engine resets for \
         each call, so its rate limit would be off"
    );
    Some((offset, why))
}

/// `None` if the engine has what the code asks of the locale.
fn explain_locale(NamedLocale { tag, purpose, .. }: &NamedLocale) -> Option<String> {
    let lower = tag.to_ascii_lowercase();
    let (name, keywords) = lower.split_once("-u-").unwrap_or((&lower, ""));
    let language = name.split('-').next().unwrap_or_default();
    // Such as "default", which asks for no locale.
    if !(2..=3).contains(&language.len()) || language == "und" {
        return None;
    }

    let mut known = LOCALES.split_whitespace().chain(ALIASES.split(' '));
    let (is_available, lacking) = match purpose {
        LocaleUse::Format => {
            (known.any(|it| it.eq_ignore_ascii_case(name) || it.split('-').next() == Some(name)), "formats")
        }
        LocaleUse::Order => (SORTED_LANGUAGES.split(' ').any(|it| it == language) && name != "fr-ca", "order"),
        LocaleUse::Case => (!CASED_LANGUAGES.contains(&language), "upper and lower case"),
    };
    (!is_available || !are_applied(keywords))
        .then(|| format!("the snapshot engine lacks the {lacking} of the locale {tag}"))
}

/// `keywords` is a list such as `ca-gregory-hc-h23`, in which each key has two letters.
fn are_applied(keywords: &str) -> bool {
    let words: Vec<_> = keywords.split('-').collect();
    let mut keys = (0..words.len()).filter(|index| words[*index].len() == 2);
    keys.all(|index| KEYWORDS.iter().any(|known| words[index..].join("-").starts_with(known)))
}
