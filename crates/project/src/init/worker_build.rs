//! Where frameworks put their builds for Workers.

use super::framework::{Framework, FrameworkProject};
use crate::manifest::wrangler::BuildLayout;

/// From this version on, Astro's adapter builds with Cloudflare's plugin for Vite.
const ASTRO_ADAPTER_WITH_VITE: u32 = 13;

const ASTRO_ADAPTER: &str = "@astrojs/cloudflare";

/// None unless the project is built for Workers or Pages.
pub(super) fn find_layout(found: &FrameworkProject<'_>) -> Option<BuildLayout> {
    let layout = |main: &str, assets: &str, replaces_own: bool| BuildLayout {
        main: main.to_owned(),
        assets: assets.to_owned(),
        replaces_own,
        adds_bindings: false,
    };
    let has_plugin = found.package.depends_on("@cloudflare/vite-plugin");
    Some(match (found.framework, found.find_nitro_preset().as_deref()) {
        (_, Some("cloudflare-pages")) => layout("dist/_worker.js/index.js", "dist", true),
        (_, Some("cloudflare-module")) => layout(".output/server/index.mjs", ".output/public", true),
        (Framework::SvelteKit, _) if found.uses_adapter("@sveltejs/adapter-cloudflare") => {
            layout(".svelte-kit/cloudflare/_worker.js", ".svelte-kit/cloudflare", false)
        }
        (Framework::Astro, _) if found.uses_adapter(ASTRO_ADAPTER) => {
            let major = found.package.find_major_version(ASTRO_ADAPTER);
            if major.map_or_else(|| found.has_folder("dist/_worker.js"), |major| major < ASTRO_ADAPTER_WITH_VITE) {
                layout("dist/_worker.js/index.js", "dist", false)
            } else {
                BuildLayout { adds_bindings: true, ..layout("dist/server/entry.mjs", "dist/client", true) }
            }
        }
        (Framework::ReactRouter, _) if has_plugin && !found.sets("ssr:false") => {
            layout("build/server/index.js", "build/client", true)
        }
        (Framework::TanStackStart, _) if has_plugin && !found.has_folder(".output") => {
            layout("dist/server/index.js", "dist/client", true)
        }
        _ => return None,
    })
}
