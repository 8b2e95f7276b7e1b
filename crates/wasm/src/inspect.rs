//! Examines an artifact without running it, and explains why it cannot run.

use std::{fs::File, io::Read, path::Path};

use onrush_runtime::{Inspection, PrepareError};
use wasmparser::{BinaryReaderError, Encoding, Parser, Payload, Validator, WasmFeatures};

use crate::engines::World;

const EXPECTED: &str = "Onrush runs components that export wasi:http/incoming-handler@0.2, wasi:http/handler@0.3 or \
    wasi:cli/run@0.2, and modules for WASI preview 1 that export _start";

/// Prefixes of entry points of old versions, with the alternative.
const OLD_ENTRY_POINTS: [(&str, &str); 4] = [
    (
        "wasi:http/handler@0.3.0-",
        "a release candidate of WASI 0.3; build with a toolchain for the release, such as spin-sdk 7 for Rust",
    ),
    (
        "wasi:http/incoming-handler@0.2.0-",
        "a release candidate of WASI 0.2; build with a newer toolchain, such as spin-sdk 3 or newer for Rust",
    ),
    ("fermyon:spin/inbound-http", OLD_SPIN_SDK),
    ("handle-http-request", OLD_SPIN_SDK),
];

const OLD_SPIN_SDK: &str =
    "the entry point of Spin's SDKs from before WASI 0.2; build with a newer one, such as spin-sdk 3 or newer for Rust";

/// The export through which a component is called.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EntryPoint {
    /// `wasi:http/handler@0.3`.
    Service,
    /// `wasi:http/incoming-handler@0.2`.
    Proxy,
    /// `wasi:cli/run@0.2`.
    Command,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct InspectedArtifact {
    /// The engine that it needs.
    pub(crate) world: World,
    pub(crate) inspection: Inspection,
}

/// Reads a file of up to `max_bytes`.
pub(crate) fn read_artifact(path: &Path, max_bytes: u64) -> Result<Vec<u8>, PrepareError> {
    let failed = |error| PrepareError::Failed(format!("cannot read {}: {error}", path.display()));
    let mut bytes = Vec::new();
    let file = File::open(path).map_err(failed)?;
    file.take(max_bytes.saturating_add(1)).read_to_end(&mut bytes).map_err(failed)?;
    check_size(bytes, max_bytes)
}

/// Refuses code that is larger than `max_bytes`.
pub(crate) fn check_size(bytes: Vec<u8>, max_bytes: u64) -> Result<Vec<u8>, PrepareError> {
    if bytes.len() as u64 > max_bytes {
        let max = max_bytes >> 20;
        return Err(PrepareError::Unfit(format!(
            "the component is too large: expected at most {max} MiB ([tune.wasm] component-bytes)"
        )));
    }
    Ok(bytes)
}

/// Checks that an artifact is valid wasm with an entry point.
pub(crate) fn inspect(bytes: &[u8]) -> Result<InspectedArtifact, PrepareError> {
    if !bytes.starts_with(b"\0asm") {
        let actual = describe_other_format(bytes);
        return Err(PrepareError::Unfit(format!("not a wasm file: {actual}. {EXPECTED}")));
    }
    let top = read_top_level(bytes).map_err(|error| invalid_wasm(&error))?;
    let (world, world_name) = if top.is_component {
        let chosen = choose_entry_point(top.exports.iter().map(String::as_str));
        let (entry_point, world_name) = chosen.ok_or_else(|| no_entry_point(&top.exports))?;
        // Components that mix versions need the host that has both. Spin's newer interfaces are asynchronous too.
        let is_async = |import: &String| import.contains("@0.3.") || import.starts_with("spin:");
        let needs_p3 = entry_point == EntryPoint::Service || top.component_imports.iter().any(is_async);
        (if needs_p3 { World::P3 } else { World::P2 }, world_name)
    } else if let Some(why) = explain_old_export(&top.exports) {
        // Also with a `_start`, because that of Spin's SDK for Go does not handle requests.
        return Err(PrepareError::Unfit(format!("a core module that Onrush cannot call: {why}")));
    } else if top.exports.iter().any(|export| export == "_start") {
        (World::P2, "wasi_snapshot_preview1".to_owned())
    } else {
        return Err(no_start_function(&top.exports));
    };
    Validator::new_with_features(WasmFeatures::all()).validate_all(bytes).map_err(|error| invalid_wasm(&error))?;
    let inspection = Inspection { world: world_name, exports: top.exports };
    Ok(InspectedArtifact { world, inspection })
}

fn describe_other_format(bytes: &[u8]) -> &'static str {
    match bytes {
        [] => "it is empty",
        [b'P', b'K', ..] => "it is a zip archive",
        [0x7f, b'E', b'L', b'F', ..] => "it is a program for Linux",
        [b'(', ..] => "it looks like the text format; convert it with 'wasm-tools parse'",
        _ => "it does not start with the magic number of wasm",
    }
}

/// Chooses the entry point among the exports, with the name of its world. 0.3 is preferred to 0.2, and both to a
/// command, which many toolchains export in addition.
pub(crate) fn choose_entry_point<'a>(exports: impl Iterator<Item = &'a str>) -> Option<(EntryPoint, String)> {
    let mut chosen: Option<(EntryPoint, String)> = None;
    for export in exports {
        let Some((interface, version)) = export.split_once('@') else { continue };
        let (entry_point, minor, world) = match interface {
            "wasi:http/handler" => (EntryPoint::Service, "0.3.", "wasi:http/service"),
            "wasi:http/incoming-handler" => (EntryPoint::Proxy, "0.2.", "wasi:http/proxy"),
            "wasi:cli/run" => (EntryPoint::Command, "0.2.", "wasi:cli/command"),
            _ => continue,
        };
        // Each release candidate is a different world, and hosts drop it soon.
        let is_release = version.strip_prefix(minor).is_some_and(|patch| !patch.contains('-'));
        let is_better = chosen.as_ref().is_none_or(|(best, _)| rank(entry_point) < rank(*best));
        if is_release && is_better {
            chosen = Some((entry_point, format!("{world}@{version}")));
        }
    }
    chosen
}

const fn rank(entry_point: EntryPoint) -> u8 {
    match entry_point {
        EntryPoint::Service => 0,
        EntryPoint::Proxy => 1,
        EntryPoint::Command => 2,
    }
}

/// The outermost module or component.
#[derive(Default)]
struct TopLevelItems {
    is_component: bool,
    /// Empty for a module.
    component_imports: Vec<String>,
    exports: Vec<String>,
}

/// Reads the imports and exports of the outermost module or component, and skips nested ones.
fn read_top_level(bytes: &[u8]) -> Result<TopLevelItems, BinaryReaderError> {
    let mut top = TopLevelItems::default();
    let mut depth = 0_u32;
    for payload in Parser::new(0).parse_all(bytes) {
        match payload? {
            Payload::Version { encoding, .. } if depth == 0 => top.is_component = encoding == Encoding::Component,
            Payload::ModuleSection { .. } | Payload::ComponentSection { .. } => depth += 1,
            Payload::End(_) => depth = depth.saturating_sub(1),
            Payload::ExportSection(exports) if depth == 0 => {
                for export in exports {
                    top.exports.push(export?.name.to_owned());
                }
            }
            Payload::ComponentImportSection(imports) if depth == 0 => {
                for import in imports {
                    top.component_imports.push(import?.name.name.to_owned());
                }
            }
            Payload::ComponentExportSection(exports) if depth == 0 => {
                for export in exports {
                    top.exports.push(export?.name.name.to_owned());
                }
            }
            _ => {}
        }
    }
    Ok(top)
}

fn no_start_function(exports: &[String]) -> PrepareError {
    let exports = list_exports(exports);
    PrepareError::Unfit(format!(
        "a core module without _start ({exports}); build it for wasm32-wasip2, or wrap it with 'wasm-tools component \
         new'. {EXPECTED}"
    ))
}

fn no_entry_point(exports: &[String]) -> PrepareError {
    let hint = explain_old_export(exports).map(|hint| format!("; {hint}")).unwrap_or_default();
    PrepareError::Unfit(format!("a component without an entry point ({}{hint}). {EXPECTED}", list_exports(exports)))
}

/// The first export that is an entry point of an old version, and with which toolchain to build instead.
fn explain_old_export(exports: &[String]) -> Option<String> {
    exports.iter().find_map(|export| {
        // Components export interfaces, modules their functions: `INTERFACE#FUNCTION`.
        let interface = export.split('#').next()?;
        let (_, why) = OLD_ENTRY_POINTS.iter().find(|(prefix, _)| interface.starts_with(prefix))?;
        Some(format!("{interface} is {why}"))
    })
}

fn list_exports(exports: &[String]) -> String {
    if exports.is_empty() {
        return "it exports nothing".to_owned();
    }
    let omitted = exports.len().saturating_sub(8);
    let names = exports.iter().take(8).map(String::as_str).collect::<Vec<_>>().join(", ");
    if omitted > 0 { format!("it exports {names} and {omitted} more") } else { format!("it exports {names}") }
}

fn invalid_wasm(error: &BinaryReaderError) -> PrepareError {
    let offset = error.offset();
    PrepareError::Unfit(if error.message().contains("unexpected end") {
        format!("the wasm file is truncated: it ends at byte {offset}, in the middle of a section")
    } else {
        format!("the wasm file is invalid at byte {offset}: {}", error.message())
    })
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn refusal(bytes: &[u8]) -> String {
        match inspect(bytes) {
            Err(PrepareError::Unfit(text)) => text,
            other => panic!("{other:?}"),
        }
    }

    fn component(exports: &str) -> Vec<u8> {
        wat::parse_str(format!("(component (instance $i) {exports})")).unwrap()
    }

    #[test]
    fn other_formats_are_recognized() {
        assert!(refusal(b"").contains("not a wasm file: it is empty"));
        assert!(refusal(b"PK\x03\x04").contains("zip archive"));
        assert!(refusal(b"\x7fELF").contains("program for Linux"));
        assert!(refusal(b"hello").contains("not a wasm file"));
    }

    #[test]
    fn a_module_without_start_function_is_explained() {
        let module = wat::parse_str(r#"(module (func (export "go")) (memory (export "memory") 1))"#).unwrap();
        let text = refusal(&module);
        assert!(text.contains("core module") && text.contains("go, memory") && text.contains("wasm32-wasip2"));
    }

    #[test]
    fn a_component_without_entry_point_is_explained() {
        let text = refusal(&component(r#"(export "my:own/thing@1.0.0" (instance $i))"#));
        assert!(text.contains("my:own/thing@1.0.0") && text.contains("incoming-handler"), "{text}");
        let text = refusal(&component(r#"(export "wasi:cli/run@0.3.0" (instance $i))"#));
        assert!(text.contains("wasi:cli/run@0.3.0"), "{text}");
    }

    #[test]
    fn programs_are_components_or_modules() {
        let module = wat::parse_str(r#"(module (func (export "_start")) (memory (export "memory") 1))"#).unwrap();
        let inspected = inspect(&module).unwrap();
        assert_eq!((inspected.world, inspected.inspection.world.as_str()), (World::P2, "wasi_snapshot_preview1"));
        let inspected = inspect(&component(r#"(export "wasi:cli/run@0.2.0" (instance $i))"#)).unwrap();
        assert_eq!((inspected.world, inspected.inspection.world.as_str()), (World::P2, "wasi:cli/command@0.2.0"));
    }

    #[test]
    fn a_component_that_mixes_versions_gets_the_host_with_both() {
        let mixed = r#"(component (import "wasi:clocks/types@0.3.0" (instance)) (instance $i)
            (export "wasi:http/incoming-handler@0.2.3" (instance $i)) (export "wasi:cli/run@0.2.0" (instance $i)))"#;
        let inspected = inspect(&wat::parse_str(mixed).unwrap()).unwrap();
        assert_eq!((inspected.world, inspected.inspection.world.as_str()), (World::P3, "wasi:http/proxy@0.2.3"));
    }

    #[test]
    fn a_truncated_file_is_recognized() {
        let whole = component(r#"(export "wasi:http/incoming-handler@0.2.3" (instance $i))"#);
        assert!(inspect(&whole).is_ok());
        assert!(refusal(&whole[..whole.len() - 3]).contains("truncated"));
        assert!(refusal(&whole[..6]).contains("truncated"));
    }

    #[test]
    fn the_newer_world_wins_and_release_candidates_are_ignored() {
        let both = r#"(export "wasi:http/incoming-handler@0.2.3" (instance $i))
                      (export "wasi:http/handler@0.3.0" (instance $i))"#;
        let inspected = inspect(&component(both)).unwrap();
        assert_eq!((inspected.world, inspected.inspection.world.as_str()), (World::P3, "wasi:http/service@0.3.0"));
        let candidate = r#"(export "wasi:http/incoming-handler@0.2.0-rc-2023-12-05" (instance $i))"#;
        assert!(refusal(&component(candidate)).contains("without an entry point"));
    }

    #[test]
    fn the_error_for_an_old_spin_sdk_names_a_new_one() {
        for (export, sdk) in [
            ("wasi:http/handler@0.3.0-rc-2026-03-15", "spin-sdk 7"),
            ("wasi:http/incoming-handler@0.2.0-rc-2023-10-18", "spin-sdk 3"),
            ("fermyon:spin/inbound-http", "spin-sdk 3"),
        ] {
            let text = refusal(&component(&format!("(export \"{export}\" (instance $i))")));
            assert!(text.contains(sdk) && text.contains(&format!("{export} is ")), "{export}: {text}");
        }
        for export in ["fermyon:spin/inbound-http#handle-request", "handle-http-request"] {
            let module = format!("(module (func (export \"_start\")) (func (export \"{export}\")))");
            let text = refusal(&wat::parse_str(module).unwrap());
            assert!(text.contains("spin-sdk 3"), "{export}: {text}");
        }
    }

    #[test]
    fn asynchronous_interfaces_of_spin_need_the_host_for_0_3() {
        let spin = r#"(component (import "spin:variables/variables@3.0.0" (instance)) (instance $i)
            (export "wasi:http/incoming-handler@0.2.3" (instance $i)))"#;
        assert_eq!(inspect(&wat::parse_str(spin).unwrap()).unwrap().world, World::P3);
    }

    #[test]
    fn exports_of_nested_components_do_not_count() {
        let nested = r#"(component $inner (instance $j) (export "wasi:http/handler@0.3.0" (instance $j)))"#;
        assert!(refusal(&component(nested)).contains("exports nothing"));
    }

    #[test]
    fn a_file_over_the_limit_is_too_large() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), [0; 100]).unwrap();
        assert!(read_artifact(file.path(), 100).is_ok());
        assert_matches!(read_artifact(file.path(), 99), Err(PrepareError::Unfit(text)) if text.contains("too large"));
    }
}
