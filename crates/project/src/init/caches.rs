//! The folders in which frameworks write caches and logs while they serve. Places for data, such as uploads and
//! sessions, must never be listed.

use std::path::Path;

use super::{node::NodePackage, project::Project, python::django_settings::find_static_root};

/// By a file that only projects of the framework have: Rails, Laravel and Symfony.
const BY_FILE: [(&str, &[&str]); 3] = [
    ("bin/rails", &["log", "tmp/cache", "tmp/pids", "tmp/sockets"]),
    ("artisan", &["bootstrap/cache", "storage/framework/cache", "storage/framework/views", "storage/logs"]),
    ("symfony.lock", &["var/cache", "var/log"]),
];

/// By a package of Node.js. Next.js also rewrites the pages that it revalidates.
const BY_PACKAGE: [(&str, &str); 2] = [("next", ".next"), ("@babel/register", "node_modules/.cache")];

/// Adds `scratch` to a server that needs it. In an image, the project is usually the working directory.
pub(super) fn add_scratch(directory: &Path, project: Project) -> Project {
    let is_image = project.find_text("image").is_some();
    let Some(command) = project.find_text("command").or(is_image.then_some("")) else { return project };
    let by_file = BY_FILE.iter().filter(|(file, _)| directory.join(file).is_file()).flat_map(|(_, paths)| *paths);
    let mut paths: Vec<String> = by_file.map(ToString::to_string).collect();

    let is_node = project.find_text("runtime").is_some_and(|name| name.starts_with("nodejs"));
    // A folder of a build has its own `scratch`.
    if project.find_text("source").is_some() {
        return project;
    }
    if (is_node || is_image)
        && let Ok(package) = NodePackage::read(directory)
    {
        paths.extend(BY_PACKAGE.iter().filter(|(name, _)| package.depends_on(name)).map(|(_, it)| (*it).to_owned()));
    }
    // These commands build at each start.
    if command.contains("nest start") {
        paths.push("dist".to_owned());
    }
    if command.contains("collectstatic") {
        paths.extend(find_static_root(directory));
    }
    if paths.is_empty() { project } else { project.with("scratch", paths) }
}

#[cfg(test)]
mod tests {
    use crate::{init::recognize::recognize, test_files::write_file};

    #[test]
    fn scratch_has_the_caches_of_known_frameworks_and_no_place_for_data() {
        let next = ("package.json", r#"{"scripts": {"start": "next start"}, "dependencies": {"next": "15"}}"#);
        let express = ("package.json", r#"{"scripts": {"start": "node a.js"}, "dependencies": {"express": "4"}}"#);
        let collect = ("Procfile", "web: python manage.py collectstatic --noinput && gunicorn shop.wsgi");
        let settings = "MEDIA_ROOT = BASE_DIR / 'media'\nSTATIC_ROOT = os.path.join(BASE_DIR, 'var', 'static/')\n";
        let settings = ("shop/settings.py", settings);
        let rails = [("Procfile", "web: bundle exec puma"), ("bin/rails", "")];
        for (files, expected) in [
            (&[next][..], Some(r#"[".next"]"#)),
            (&[collect, settings], Some(r#"["var/static"]"#)),
            (&rails, Some(r#"["log", "tmp/cache", "tmp/pids", "tmp/sockets"]"#)),
            (&[next, ("Dockerfile", "")], Some(r#"[".next"]"#)),
            (&[express, ("uploads/a", ""), ("a.db", "")], None),
            (&[("Procfile", "web: gunicorn shop.wsgi"), settings], None),
        ] {
            let directory = tempfile::tempdir().unwrap();
            for (name, text) in files {
                write_file(directory.path(), name, text);
            }
            let settings = recognize(directory.path()).unwrap().settings;
            let scratch = settings.iter().find(|(key, _)| *key == "scratch").map(|(_, paths)| paths.to_string());
            assert_eq!(scratch.as_deref(), expected, "{files:?}");
        }
    }
}
