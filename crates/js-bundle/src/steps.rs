//! The steps from the entry of a project to its artifact.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use crate::{
    Bundle, BundleError, BundleOptions, Engine, Handler, artifact, deno, entry, graph, link, missing, options::Build,
    problems::Problems, resolve::Resolver, scan::check_definitions, wrong_results,
};

/// Finding the line of each one scans the file.
const MAX_HANDLERS: usize = 64;

pub(crate) fn build(source: &Path, options: &BundleOptions, node_path: Vec<PathBuf>) -> Result<Bundle, BundleError> {
    check_definitions(&options.rules.define).map_err(BundleError)?;
    let attempt = |engine, problems: &mut Problems| {
        build_for(source, Build { engine, options }, &Resolver::new(node_path.clone(), engine), problems)
    };
    let mut problems = Problems::default();
    let first = attempt(options.engine.unwrap_or(Engine::Snapshot), &mut problems);
    let Some(why) = problems.first_lack.filter(|_| options.engine.is_none()) else { return first };
    match attempt(Engine::V8, &mut Problems::default()) {
        Ok(bundle) => Ok(Bundle { why_v8: Some(why), ..bundle }),
        Err(error) => Err(BundleError(format!("{error}\nThe engine is v8, because {why}"))),
    }
}

fn build_for(
    source: &Path,
    build: Build<'_>,
    resolver: &Resolver,
    problems: &mut Problems,
) -> Result<Bundle, BundleError> {
    let entry = entry::find_entry(source, resolver).map_err(BundleError)?;
    let mut graph = graph::follow_imports(entry, build, resolver, problems)?;
    link::link(&mut graph.modules, problems);
    deno::report_calls(&graph.modules, build.engine, problems);
    missing::report_missing(&graph.modules, build.engine, problems);
    if build.engine == Engine::Snapshot {
        wrong_results::report_wrong_results(&graph.modules, build.options.engine.is_some(), problems);
    }
    for base in resolver.missing_tsconfigs() {
        problems.add_warning(|| {
            format!("tsconfig.json extends {base:?}, which is not installed, so its options do not apply; install it")
        });
    }

    let warnings = problems.take_warnings()?;
    graph.files.extend(resolver.config_files());
    graph.files.extend(graph.included.names.keys().cloned());
    let handlers = list_handlers(&graph.modules[graph::ENTRY]);
    let variables = list_variables(&graph.modules, |module| !module.is_package);
    let optional_variables = &variables - &list_variables(&graph.modules, graph::Module::is_authored);
    let origin_fetch = find_origin_fetch(&graph.modules);
    let bytes = artifact::write(&graph.modules, &graph.included.contents, build.engine)?;
    let files = graph.files.into_iter().collect();
    Ok(Bundle {
        bytes,
        engine: build.engine,
        why_v8: None,
        files,
        warnings,
        handlers,
        variables,
        optional_variables,
        origin_fetch,
    })
}

fn list_variables(modules: &[graph::Module], is_own: fn(&graph::Module) -> bool) -> BTreeSet<String> {
    let has_globals = link::is_service_worker(modules);
    let own_code = modules.iter().filter(|module| is_own(module)).map(|module| &module.compiled.scan.features);
    let computes_names = own_code.clone().any(|features| features.computes_variable);

    let mut variables = BTreeSet::new();
    for features in own_code {
        if computes_names {
            variables.insert("*".to_owned());
            variables.extend(features.constant_prefixes.iter().map(|prefix| format!("{prefix}*")));
        }
        variables.extend(features.variables.iter().cloned());
        if has_globals {
            variables.extend(features.global_constants.iter().cloned());
        }
    }
    variables
}

fn find_origin_fetch(modules: &[graph::Module]) -> Option<String> {
    let mut own_code = modules.iter().filter(|module| module.is_authored());
    own_code.find_map(|module| Some(module.file().locate(module.compiled.scan.features.origin_fetch?)))
}

fn list_handlers(entry: &graph::Module) -> Vec<Handler> {
    let members = entry.compiled.scan.features.default_members.iter().take(MAX_HANDLERS);
    members.map(|member| Handler { name: member.name.clone(), place: entry.file().locate(member.offset) }).collect()
}
