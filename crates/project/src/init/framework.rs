//! Which framework a project uses, and what its settings and its last build say.

use serde_json::Value;

use super::{node::NodePackage, project::read_text};

/// The files that name adapters and presets, without their extensions.
const SETTINGS: [&str; 7] = [
    "astro.config",
    "next.config",
    "nitro.config",
    "nuxt.config",
    "react-router.config",
    "svelte.config",
    "vite.config",
];

/// Where frameworks have the page for `/`, without the extension.
const HOME_PAGES: [&str; 6] =
    ["app/page", "pages/index", "routes/+page", "routes/_index", "routes/home", "routes/index"];

const PAGE_EXTENSIONS: [&str; 9] = ["astro", "js", "jsx", "md", "mdx", "svelte", "ts", "tsx", "vue"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Framework {
    Astro,
    Next,
    Nuxt,
    ReactRouter,
    SvelteKit,
    TanStackStart,
}

const PACKAGES: [(&str, Framework); 7] = [
    ("nuxt", Framework::Nuxt),
    ("@sveltejs/kit", Framework::SvelteKit),
    ("astro", Framework::Astro),
    ("@tanstack/react-start", Framework::TanStackStart),
    ("@tanstack/solid-start", Framework::TanStackStart),
    ("@react-router/dev", Framework::ReactRouter),
    ("next", Framework::Next),
];

/// They tell the framework too.
const ADAPTERS: [(&str, Framework); 5] = [
    ("@sveltejs/adapter-node", Framework::SvelteKit),
    ("@sveltejs/adapter-cloudflare", Framework::SvelteKit),
    ("@astrojs/node", Framework::Astro),
    ("@astrojs/cloudflare", Framework::Astro),
    ("@react-router/serve", Framework::ReactRouter),
];

impl Framework {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Astro => "Astro",
            Self::Next => "Next.js",
            Self::Nuxt => "Nuxt",
            Self::ReactRouter => "React Router",
            Self::SvelteKit => "SvelteKit",
            Self::TanStackStart => "TanStack Start",
        }
    }
}

/// A project of a framework.
pub(super) struct FrameworkProject<'a> {
    pub(super) framework: Framework,
    pub(super) package: &'a NodePackage<'a>,
    /// The text of its settings without lines of comments, without spaces, and with `"` for all quotes.
    settings: String,
    /// What Nitro, which builds the server of Nuxt and often of TanStack Start, has said about its build.
    nitro: Value,
}

impl<'a> FrameworkProject<'a> {
    pub(super) fn read(package: &'a NodePackage<'a>) -> Option<Self> {
        let read = |name: &str| read_text(&package.directory.join(name));
        let nitro: Value = serde_json::from_str(&read(".output/nitro.json")).unwrap_or_default();
        let declared = PACKAGES.into_iter().chain(ADAPTERS).find(|(name, _)| package.depends_on(name));
        let built = (nitro["framework"]["name"] == "nuxt").then_some(Framework::Nuxt);
        let framework = declared.map(|(_, framework)| framework).or(built)?;

        let files = SETTINGS.iter().flat_map(|name| ["js", "mjs", "cjs", "ts", "mts"].map(|it| format!("{name}.{it}")));
        let text = files.map(|name| read(&name)).collect::<Vec<_>>().join("\n");
        let code = text.lines().filter(|line| !line.trim_start().starts_with("//"));
        let settings = code.flat_map(str::split_whitespace).collect::<String>().replace(['\'', '`'], "\"");
        Some(Self { framework, package, settings, nitro })
    }

    /// `text` has no spaces, and double quotes.
    pub(super) fn sets(&self, text: &str) -> bool {
        self.settings.contains(text)
    }

    pub(super) fn has_folder(&self, path: &str) -> bool {
        self.package.directory.join(path).is_dir()
    }

    /// Whether the sources have a page at `/`.
    pub(super) fn has_home_page(&self) -> bool {
        let has_prefix = ["basePath:", "basename:", "baseURL:\"/", "base:\"/"].iter().any(|key| self.sets(key));
        let has_file = |page: &&str| {
            let mut files = ["", "src", "app"].into_iter().flat_map(|root| {
                PAGE_EXTENSIONS.map(|extension| self.package.directory.join(root).join(format!("{page}.{extension}")))
            });
            files.any(|file| file.is_file())
        };
        // Without pages, Nuxt shows its root component at every path.
        let is_single_page =
            self.framework == Framework::Nuxt && !self.has_folder("pages") && !self.has_folder("app/pages");
        !has_prefix && (HOME_PAGES.iter().any(has_file) || (is_single_page && has_file(&"app")))
    }

    /// Projects often keep adapters that they have tried, so the settings decide if they name any.
    pub(super) fn uses_adapter(&self, name: &str) -> bool {
        let names_any = self.sets("@sveltejs/adapter-") || self.sets("adapter:");
        if names_any { self.sets(name) } else { self.package.depends_on(name) }
    }

    /// With `-` between its words. None if the project does not use Nitro.
    pub(super) fn find_nitro_preset(&self) -> Option<String> {
        let build = self.package.script("build").unwrap_or_default();
        let uses_nitro = ["nitro", "@tanstack/nitro-v2-vite-plugin"].iter().any(|name| self.package.depends_on(name));
        if self.framework != Framework::Nuxt && !uses_nitro && self.nitro.is_null() {
            return None;
        }
        let in_script = ["PRESET=", "--preset=", "--preset "].iter().find_map(|key| build.split_once(key));
        let in_script = in_script.and_then(|(_, rest)| rest.split_whitespace().next());
        let generated = ["nuxt generate", "nuxi generate"].iter().any(|it| build.contains(it)).then_some("static");
        // Themes have presets too.
        let named = self.settings.split("preset:\"").skip(1).filter_map(|rest| rest.split('"').next());
        let mut named = named.filter(|name| ["cloudflare", "node", "static"].iter().any(|it| name.starts_with(it)));
        let preset = in_script.or(generated).or_else(|| named.next()).or(self.nitro["preset"].as_str());
        Some(preset.unwrap_or("node-server").replace('_', "-"))
    }
}
