//! What the build of a framework adds to the Wrangler file of its project.

use onrush_types::{Pictures, ScriptEngine};

use super::{
    WranglerFile,
    config::{Assets, Images, KvNamespace},
};

/// Where a framework puts its build for Workers.
pub(crate) struct BuildLayout {
    pub(crate) main: String,
    pub(crate) assets: String,
    /// Whether the project's own `main` and `assets` are inputs of the build, and not its outputs.
    pub(crate) replaces_own: bool,
    /// Whether it binds `SESSION` and `IMAGES`, as Astro does.
    pub(crate) adds_bindings: bool,
}

impl WranglerFile {
    /// Unless the file names an engine.
    pub(crate) fn prefer_v8(&mut self) {
        self.config.engine.get_or_insert(ScriptEngine::V8);
    }

    /// Describes the build instead of the sources, also before it exists.
    pub(crate) fn expect_build(&mut self, layout: BuildLayout) {
        let config = &mut self.config;
        if config.main.is_some() && !layout.replaces_own {
            return;
        }
        config.other_keys.remove("pages_build_output_dir");
        config.main = Some(layout.main);
        let assets = config.assets.get_or_insert_with(Assets::default);
        assets.directory = Some(layout.assets.clone());
        assets.binding.get_or_insert_with(|| "ASSETS".to_owned());
        for environment in config.env.values_mut() {
            environment.main = None;
            if let Some(assets) = &mut environment.assets {
                assets.directory = Some(layout.assets.clone());
            }
        }

        if layout.adds_bindings {
            if !config.kv_namespaces.iter().any(|namespace| namespace.binding == "SESSION") {
                config.kv_namespaces.push(KvNamespace { binding: "SESSION".to_owned(), id: None });
            }
            config.images.get_or_insert_with(|| Images { binding: Pictures::BINDING.to_owned() });
        }
    }
}
