//! A function gets the packages that the project's own tool installs, from a local index.

use std::{
    env, fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Stdio,
};

use onrush_tests::{
    Cluster,
    process::{self, Output},
    skip,
};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    process::{Child, Command},
};

use super::{EXE, create_zip, start};

/// Reports the versions that can be imported, as a handler and as a script.
const APP: &str = r#"
def run(event=None, context=None):
    found = []
    for name in ["backport", "greeter", "helper", "linter", "shared", "windows"]:
        try:
            found.append(f"{name}={__import__(name).VERSION}")
        except ImportError:
            pass
    return " ".join(found)
if __name__ == "__main__":
    print(run())
"#;

/// Builds the local package without any download. As with real backends, an editable wheel has only a path.
const BACKEND: &str = r#"
import os, zipfile
def build(folder, name, text):
    with zipfile.ZipFile(f"{folder}/shared-1-py3-none-any.whl", "w") as wheel:
        wheel.writestr(name, text)
        wheel.writestr("shared-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: shared\nVersion: 1\n")
        wheel.writestr("shared-1.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
        wheel.writestr("shared-1.dist-info/RECORD", "")
    return "shared-1-py3-none-any.whl"
def build_wheel(folder, config_settings=None, metadata_directory=None):
    return build(folder, "shared.py", open("shared.py").read())
def build_editable(folder, config_settings=None, metadata_directory=None):
    return build(folder, "shared.pth", os.getcwd())
"#;

const LIBRARY: &str = "[project]\nname = 'shared'\nversion = '1'\n\
                       [build-system]\nrequires = []\nbuild-backend = 'backend'\nbackend-path = ['.']\n";

const PROJECT: &str = "[project]\nname = 'shop'\nversion = '1'\nrequires-python = '>=3.9'\n";

/// What a project has that was locked before the second releases.
const LOCKED: &str = "greeter=1 helper=1 shared=local";

/// Which installer a deploy finds.
#[derive(Debug, Clone, Copy)]
enum Tools {
    OnlyPip,
    All,
}

/// A cluster, a project, its local library, and two indexes: `public` is the installers' default.
struct Fixture {
    cluster: Cluster,
    project: PathBuf,
    server_url: String,
    _server: Child,
}

impl Fixture {
    async fn start() -> Option<Self> {
        let Some(tools) = env::var_os("ONRUSH_PYTHON_TOOLS") else {
            skip::missing_tool("ONRUSH_PYTHON_TOOLS does not name a folder with uv, poetry, pipenv and pdm");
            return None;
        };
        let cluster = start(1, "").await?;
        let root = cluster.root().to_owned();
        for folder in ["tools", "indexes"] {
            fs::create_dir(root.join(folder)).unwrap();
        }
        for tool in ["uv", "poetry", "pipenv", "pdm"] {
            symlink(Path::new(&tools).join(tool), root.join("tools").join(tool)).unwrap();
        }

        let mut server = Command::new("/usr/bin/python3");
        server.args(["-u", "-m", "http.server", "--bind", "127.0.0.1", "0"]).current_dir(root.join("indexes"));
        let mut server = server.stdout(Stdio::piped()).stderr(Stdio::null()).kill_on_drop(true).spawn().unwrap();
        let mut line = String::new();
        BufReader::new(server.stdout.as_mut().unwrap()).read_line(&mut line).await.unwrap();
        let server_url = line.split(['(', ')']).nth(1).unwrap().to_owned();

        let fixture = Self { cluster, project: root.join("code/shop"), server_url, _server: server };
        fixture.write("app.py", APP);
        fixture.write("onrush.toml", "[function.shop]\nruntime = 'python'\nhandler = 'app.run'\n");
        fixture.write(".onrushignore", ".venv\n");
        fixture.write("../library/pyproject.toml", LIBRARY);
        fixture.write("../library/backend.py", BACKEND);
        fixture.write("../library/shared.py", "VERSION = 'local'");
        fixture.publish("public", "shared", 9, &[]);
        Some(fixture)
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.project.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text.replace("SERVER/", &self.server_url)).unwrap();
    }

    fn replace(&self, name: &str, from: &str, to: &str) {
        let text = fs::read_to_string(self.project.join(name)).unwrap();
        assert!(text.contains(from), "{text}");
        self.write(name, &text.replace(from, to));
    }

    fn publish(&self, index: &str, name: &str, version: u8, needs: &[&str]) {
        let needs: String = needs.iter().map(|line| format!("Requires-Dist: {line}\n")).collect();
        let info = |file: &str| format!("{name}-{version}.dist-info/{file}");
        let wheel = create_zip(&[
            (&format!("{name}.py"), &format!("VERSION = {version}")),
            (&info("METADATA"), &format!("Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n{needs}")),
            (&info("WHEEL"), "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n"),
            (&info("RECORD"), ""),
        ]);
        let folder = self.cluster.root().join("indexes").join(index).join(name);
        fs::create_dir_all(&folder).unwrap();
        fs::write(folder.join(format!("{name}-{version}-py3-none-any.whl")), wheel).unwrap();
    }

    fn publish_all(&self, index: &str, version: u8) {
        self.publish(index, "greeter", version, &["helper", "windows; sys_platform == 'win32'"]);
        for name in ["helper", "linter", "windows"] {
            self.publish(index, name, version, &[]);
        }
    }

    /// Makes the versions 1.0.0 to 1.`newest`.0 of a package for Node.js known to the registry.
    async fn publish_for_node(&self, name: &str, newest: u8, needs: &Value) {
        let registry = self.cluster.root().join("indexes/npm");
        fs::create_dir_all(&registry).unwrap();
        let mut versions = serde_json::Map::new();
        for minor in 0..=newest {
            let (version, file) = (format!("1.{minor}.0"), format!("{name}-{minor}.tgz"));
            let mut manifest = json!({"name": name, "version": version, "dependencies": needs});
            // A lock has the hash of the archive, which includes times.
            if !registry.join(&file).is_file() {
                self.write("../package/package.json", &manifest.to_string());
                let archive = registry.join(&file).display().to_string();
                self.run(Tools::All, &["tar", "-czf", &archive, "-C", "..", "package"]).await.success();
            }
            manifest["dist"] = json!({"tarball": format!("{}npm/{file}", self.server_url)});
            versions.insert(version, manifest);
        }
        fs::write(registry.join(name), json!({"name": name, "versions": versions}).to_string()).unwrap();

        // The server validates by whole seconds, so npm would keep a list that it has cached in this second.
        let cache = self.cluster.root().join(format!("home-{:?}/.npm", Tools::All));
        if cache.is_dir() {
            fs::remove_dir_all(cache).unwrap();
        }
    }

    /// Runs a command in the project, without the machine's settings.
    async fn run(&self, tools: Tools, command: &[&str]) -> Output {
        let root = self.cluster.root().display();
        let variables = [
            match tools {
                Tools::OnlyPip => "PATH=/usr/bin:/bin".to_owned(),
                Tools::All => format!("PATH={root}/tools:/usr/bin:/bin"),
            },
            format!("HOME={root}/home-{tools:?}"),
            format!("ONRUSH_API={}", self.cluster.members[0].api()),
            format!("PIP_INDEX_URL={}public", self.server_url),
            format!("UV_DEFAULT_INDEX={}public", self.server_url),
            format!("PDM_PYPI_URL={}public", self.server_url),
            format!("NPM_CONFIG_REGISTRY={}npm/", self.server_url),
        ];
        let mut arguments = vec!["-i", "-C", self.project.to_str().unwrap(), "LANG=C.UTF-8"];
        arguments.extend(["UV_PYTHON_DOWNLOADS=never", "VIRTUALENV_NO_PERIODIC_UPDATE=1", "PIPENV_VENV_IN_PROJECT=1"]);
        arguments.extend(["POETRY_VIRTUALENVS_IN_PROJECT=true", "POETRY_KEYRING_ENABLED=false"]);
        arguments.extend(["PIP_DISABLE_PIP_VERSION_CHECK=1", "PYTHONDONTWRITEBYTECODE=1", "PDM_CHECK_UPDATE=false"]);
        arguments.extend(["NPM_CONFIG_AUDIT=false", "NPM_CONFIG_UPDATE_NOTIFIER=false"]);
        arguments.extend(variables.iter().map(String::as_str).chain(command.iter().copied()));
        process::run(Path::new("env"), &arguments).await
    }

    /// What the project has after a tool has installed it.
    async fn install_with(&self, command: &[&str]) -> String {
        self.run(Tools::All, command).await.success();
        self.run(Tools::All, &[".venv/bin/python", "app.py"]).await.success().trim().to_owned()
    }

    /// What the function has after a deploy.
    async fn deploy(&self, tools: Tools) -> String {
        self.run(tools, &[EXE, "up"]).await.success();
        self.cluster.onrush(0, &["invoke", "shop"]).await.success().trim().to_owned()
    }

    async fn assert_refused(&self, tools: Tools, reason: &str) {
        let refused = self.run(tools, &[EXE, "up"]).await;
        assert!(refused.code == 1 && refused.stderr.contains(reason), "{tools:?}: {refused:?}");
    }

    async fn commit_library(&self) {
        let script =
            "cd ../library && git init -q && git add . && git -c user.name=a -c user.email=a@a.test commit -qma";
        self.run(Tools::All, &["sh", "-c", script]).await.success();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_build_has_the_dependencies_and_variables_of_its_function() {
    let Some(shop) = Fixture::start().await else { return };
    shop.publish_all("public", 1);
    let keys = "environment = { OUTPUT = 'built', PATH = '/absent' }\nbuild = 'python app.py > $OUTPUT'\nhandler";
    shop.replace("onrush.toml", "handler", keys);
    for (requirement, is_installed, expected) in
        [("helper", true, "helper=1"), ("helper", false, "helper=1"), ("linter", true, "linter=1")]
    {
        shop.write("requirements.txt", requirement);
        let output = shop.run(Tools::OnlyPip, &[EXE, "build"]).await;
        assert_eq!((output.code, output.stderr.contains("installing")), (0, is_installed), "{output:?}");
        assert_eq!(fs::read_to_string(shop.project.join("built")).unwrap().trim(), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_project_of_uv_gets_its_sources_and_its_lock() {
    let Some(shop) = Fixture::start().await else { return };
    shop.publish_all("public", 1);
    let tables = "dependencies = ['greeter', 'shared']\n[dependency-groups]\ndev = ['linter']\n\
                  [tool.uv.sources]\nshared = { path = '../library', editable = true }\n";
    shop.write("pyproject.toml", &format!("{PROJECT}{tables}"));
    shop.assert_refused(Tools::OnlyPip, "[tool.uv.sources]").await;
    assert_eq!(shop.deploy(Tools::All).await, LOCKED);

    shop.run(Tools::All, &["uv", "lock"]).await.success();
    shop.publish_all("public", 2);
    assert_eq!(shop.install_with(&["uv", "sync", "--locked", "--no-dev"]).await, LOCKED);
    assert_eq!(shop.deploy(Tools::All).await, LOCKED);
    shop.assert_refused(Tools::OnlyPip, "install uv").await;

    shop.write("../library/shared.py", "VERSION = 'edited'");
    assert_eq!(shop.deploy(Tools::All).await, "greeter=1 helper=1 shared=edited");

    shop.run(Tools::All, &["uv", "export", "--no-dev", "--no-editable", "-o", "pylock.toml"]).await.success();
    shop.replace("pyproject.toml", "'greeter'", "'greeter>=2'");
    shop.assert_refused(Tools::All, "uv lock").await;
    fs::remove_file(shop.project.join("uv.lock")).unwrap();
    assert_eq!(shop.deploy(Tools::All).await, "greeter=1 helper=1 shared=edited", "from pylock.toml");

    shop.write("requirements.txt", "shared");
    shop.assert_refused(Tools::OnlyPip, "leads to the package of an index").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_cache_is_replaced_by_the_same_zip_with_bytecode() {
    let Some(shop) = Fixture::start().await else { return };
    shop.publish_all("public", 1);
    shop.write("requirements.txt", "greeter");
    for tools in [Tools::OnlyPip, Tools::All] {
        // An empty variable counts as unset.
        shop.run(tools, &["XDG_CACHE_HOME=", EXE, "up"]).await.success();
        let cache = shop.cluster.root().join(format!("home-{tools:?}/.cache/onrush/dependencies"));
        let file = fs::read_dir(cache).unwrap().next().unwrap().unwrap().path();
        let intact = fs::read(&file).unwrap();
        assert!(String::from_utf8_lossy(&intact).contains("__pycache__/greeter.cpython"), "{tools:?}");
        let cached = shop.run(tools, &[EXE, "up"]).await;
        assert!(cached.code == 0 && !cached.stderr.contains("installing"), "{cached:?}");

        for length in [0, intact.len() / 2] {
            fs::write(&file, &intact[..length]).unwrap();
            shop.run(tools, &[EXE, "up"]).await.success();
            assert!(fs::read(&file).unwrap() == intact, "{tools:?}: the second installation differs");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_of_a_uv_workspace_gets_the_lock_of_the_root() {
    let Some(shop) = Fixture::start().await else { return };
    shop.publish_all("public", 1);
    shop.write("../pyproject.toml", "[tool.uv]\nworkspace.members = ['*']\nsources.shared.workspace = true\n");
    shop.write("pyproject.toml", &format!("{PROJECT}dependencies = ['greeter', 'shared']\n"));
    shop.assert_refused(Tools::OnlyPip, "[tool.uv.sources]").await;
    assert_eq!(shop.deploy(Tools::All).await, LOCKED);

    shop.run(Tools::All, &["uv", "lock"]).await.success();
    shop.publish_all("public", 2);
    assert_eq!(shop.deploy(Tools::All).await, LOCKED);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_project_of_poetry_gets_what_poetry_installs() {
    let Some(shop) = Fixture::start().await else { return };
    shop.publish_all("private", 1);
    shop.publish_all("public", 9);
    let tables = "[tool.poetry]\npackage-mode = false\n\
                  source = [{ name = 'private', url = 'SERVER/private' }]\n\
                  [tool.poetry.dependencies]\npython = '^3.9'\ngreeter = '>=1'\n\
                  shared = { path = '../library', develop = true }\nlinter = { version = '*', optional = true }\n\
                  [tool.poetry.extras]\ncheck = ['linter']\n[tool.poetry.group.dev.dependencies]\nlinter = '*'\n";
    shop.write("pyproject.toml", tables);
    assert_eq!(shop.deploy(Tools::OnlyPip).await, LOCKED);

    shop.run(Tools::All, &["poetry", "lock"]).await.success();
    shop.publish_all("private", 2);
    assert_eq!(shop.install_with(&["poetry", "install", "--only", "main"]).await, LOCKED);
    for tools in [Tools::OnlyPip, Tools::All] {
        assert_eq!(shop.deploy(tools).await, LOCKED, "{tools:?}");
    }

    shop.replace("pyproject.toml", "greeter = '>=1'", "greeter = '>=2'");
    shop.assert_refused(Tools::OnlyPip, "poetry lock").await;
    shop.assert_refused(Tools::All, "poetry.lock is out of date").await;

    shop.write("pyproject.toml", tables);
    shop.replace("poetry.lock", "lock-version = \"2.1\"", "lock-version = \"2.0\"");
    for tools in [Tools::OnlyPip, Tools::All] {
        assert_eq!(shop.deploy(tools).await, LOCKED, "the format of Poetry 1, {tools:?}");
    }
    shop.replace("poetry.lock", "name = \"helper\"", "name = \"other\"");
    shop.assert_refused(Tools::OnlyPip, "which version of helper").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_project_of_pipenv_gets_what_pipenv_installs() {
    let Some(shop) = Fixture::start().await else { return };
    shop.publish_all("private", 1);
    shop.publish_all("public", 9);
    shop.commit_library().await;
    let library = shop.project.with_file_name("library");
    let pipfile = format!(
        "[[source]]\nname = 'private'\nurl = 'SERVER/private'\nverify_ssl = false\n\
         [packages]\ngreeter = '*'\nshared = {{ git = 'file://localhost{}' }}\n[dev-packages]\nlinter = '*'\n",
        library.display()
    );
    shop.write("Pipfile", &pipfile);
    assert_eq!(shop.deploy(Tools::OnlyPip).await, LOCKED);

    shop.run(Tools::All, &["pipenv", "lock"]).await.success();
    shop.write("../library/shared.py", "VERSION = 'later'");
    shop.commit_library().await;
    shop.publish_all("private", 2);
    assert_eq!(shop.install_with(&["pipenv", "sync"]).await, LOCKED);
    for tools in [Tools::OnlyPip, Tools::All] {
        assert_eq!(shop.deploy(tools).await, LOCKED, "{tools:?}");
    }

    shop.replace("Pipfile", "greeter = '*'", "greeter = '>=2'");
    shop.assert_refused(Tools::OnlyPip, "pipenv lock").await;
    shop.assert_refused(Tools::All, "Pipfile.lock is out of date").await;

    // The index serves other bytes under the locked version.
    shop.write("Pipfile", &format!("{pipfile}\n"));
    shop.publish("private", "helper", 1, &["windows"]);
    shop.assert_refused(Tools::OnlyPip, "DO NOT MATCH THE HASHES").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_project_of_pdm_gets_what_pdm_installs() {
    let Some(shop) = Fixture::start().await else { return };
    shop.publish_all("public", 1);
    shop.write(
        "pyproject.toml",
        &format!("{PROJECT}dependencies = ['greeter']\n[dependency-groups]\ndev = ['linter']"),
    );
    shop.run(Tools::All, &["pdm", "lock"]).await.success();
    shop.publish_all("public", 2);
    assert_eq!(shop.install_with(&["pdm", "sync", "--prod", "--no-self"]).await, "greeter=1 helper=1");
    for tools in [Tools::OnlyPip, Tools::All] {
        assert_eq!(shop.deploy(tools).await, "greeter=1 helper=1", "{tools:?}");
    }

    shop.replace("pyproject.toml", "'greeter'", "'greeter>=2'");
    shop.assert_refused(Tools::OnlyPip, "pdm lock").await;
    shop.assert_refused(Tools::All, "pdm.lock is out of date").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_project_of_npm_gets_what_npm_installs() {
    if !Path::new("/usr/bin/npm").is_file() {
        skip::missing_tool("/usr/bin/npm is not installed");
        return;
    }
    let Some(shop) = Fixture::start().await else { return };
    let publish = async |newest| {
        shop.publish_for_node("greeter", newest, &json!({"helper": "^1.0.0"})).await;
        shop.publish_for_node("helper", newest, &json!({})).await;
    };
    let handler = "exports.handler = async () => ['greeter', 'helper'].map(name => \
                   require(name + '/package.json').version).join(' ')";
    for file in ["app.py", "onrush.toml"] {
        fs::remove_file(shop.project.join(file)).unwrap();
    }
    shop.write("index.js", handler);
    shop.write("package.json", r#"{"dependencies": {"greeter": "^1.0.0"}}"#);
    publish(0).await;
    shop.run(Tools::All, &["npm", "install", "--package-lock-only"]).await.success();
    publish(1).await;

    shop.run(Tools::All, &[EXE, "init"]).await.success();
    assert_eq!(shop.deploy(Tools::All).await, "1.0.0 1.0.0");
    shop.run(Tools::All, &["npm", "ci"]).await.success();
    let own = shop.run(Tools::All, &["node", "-e", "require('./index.js').handler().then(console.log)"]).await;
    assert_eq!(own.success().trim(), "1.0.0 1.0.0");

    shop.write("onrush.toml", "[function.shop]\nruntime = 'nodejs'\nhandler = 'index.handler'\n");
    shop.run(Tools::All, &["npm", "install", "--no-save", "helper@1.1.0"]).await.success();
    shop.assert_refused(Tools::All, "other packages than package-lock.json: helper 1.1.0").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn uv_builds_a_release_that_has_no_wheel() {
    let Some(shop) = Fixture::start().await else { return };
    let archive = shop.cluster.root().join("indexes/public/shared/shared-1.tar.gz");
    shop.run(Tools::All, &["tar", "-czf", archive.to_str().unwrap(), "-C", "..", "library"]).await.success();
    shop.write("requirements.txt", "shared==1");
    shop.assert_refused(Tools::OnlyPip, "install uv").await;
    assert_eq!(shop.deploy(Tools::All).await, "shared=local");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_for_another_python_is_judged_by_the_nodes_version() {
    let Some(shop) = Fixture::start().await else { return };
    shop.publish("public", "greeter", 1, &["helper; os_name == 'nt'\nRequires-Python: >=3.98"]);
    shop.write("requirements.txt", "greeter");
    for tools in [Tools::OnlyPip, Tools::All] {
        shop.assert_refused(tools, "base-images").await;
    }

    // As a deploy runs pip for a base image with that version.
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../crates/project/src/package/python/pip_for_target.py");
    let markers = r#"{"platform_version": "unknown", "python_full_version": "3.98.0", "os_name": "posix"}"#;
    let install = ["install", "--only-binary=:all:", "--python-version=3.98.0", "--target=../installed", "greeter"];
    shop.run(Tools::OnlyPip, &[&["python3", script, markers][..], &install].concat()).await.success();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cache_follows_included_files_local_sources_and_branches() {
    let Some(shop) = Fixture::start().await else { return };
    shop.publish_all("public", 1);
    shop.publish_all("public", 2);
    for tools in [Tools::OnlyPip, Tools::All] {
        shop.write("requirements.txt", "-r lists/base.txt\r\n-e ../library\r\n");
        shop.write("lists/base.txt", "-c pins.txt\nhelper\n");
        shop.write("lists/pins.txt", "helper==1\n");
        shop.write("../library/shared.py", "VERSION = 'local'");
        assert_eq!(shop.deploy(tools).await, "helper=1 shared=local");
        let again = shop.run(tools, &[EXE, "up"]).await;
        assert!(again.stdout.contains("unchanged") && !again.stderr.contains("installing"), "{again:?}");

        shop.write("lists/pins.txt", "helper==2\n");
        assert_eq!(shop.deploy(tools).await, "helper=2 shared=local");
        shop.write("../library/shared.py", "VERSION = 'other'");
        assert_eq!(shop.deploy(tools).await, "helper=2 shared=other");

        let library = shop.project.with_file_name("library");
        shop.write("requirements.txt", &format!("shared @ git+file://localhost{}", library.display()));
        for version in ["first", "second"] {
            shop.write("../library/shared.py", &format!("VERSION = '{version}'"));
            shop.commit_library().await;
            assert_eq!(shop.deploy(tools).await, format!("shared={version}"), "{tools:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn markers_are_evaluated_for_the_nodes() {
    let Some(shop) = Fixture::start().await else { return };
    // The nodes may have another patch version than the machine that deploys, whose own would not match.
    let script = "import platform; print(platform.python_version())";
    let of_nodes = ["/usr/bin/env", "PATH=/usr/local/bin:/usr/bin", "python3", "-c", script];
    let version = shop.run(Tools::OnlyPip, &of_nodes).await.success();
    shop.publish("public", "greeter", 1, &[&format!("backport; python_full_version == '{}'", version.trim())]);
    shop.publish("public", "backport", 1, &[]);
    shop.write("requirements.txt", "greeter\nabsent; sys_platform != 'linux'\n");
    for tools in [Tools::OnlyPip, Tools::All] {
        assert_eq!(shop.deploy(tools).await, "backport=1 greeter=1", "{tools:?}");
    }

    let plan = shop.run(Tools::OnlyPip, &[EXE, "up", "--dry-run"]).await.success();
    assert!(plan.contains("  app.py\n") && plan.contains("  dependency backport 1\n"), "{plan}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_function_with_its_own_dependencies_does_not_see_those_of_the_node() {
    let Some(shop) = Fixture::start().await else { return };
    shop.publish_all("public", 1);
    // The node's Python has pip, which installs them.
    shop.write("app.py", "import importlib.util as it\ndef run(*_): return bool(it.find_spec('pip'))");
    assert_eq!(shop.deploy(Tools::OnlyPip).await, "true");
    shop.write("requirements.txt", "helper");
    assert_eq!(shop.deploy(Tools::OnlyPip).await, "false");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_interpreter_than_the_project_asks_for_is_refused() {
    let Some(shop) = Fixture::start().await else { return };
    shop.write("requirements.txt", "");
    shop.write("pyproject.toml", "[project]\nname = 'shop'\nversion = '1'\nrequires-python = '>=3.25'");
    shop.assert_refused(Tools::OnlyPip, "requires Python >=3.25").await;

    shop.write("onrush.toml", "[function.shop]\nruntime = 'nodejs'\nhandler = 'app.run'\n");
    shop.write(".nvmrc", "98");
    shop.assert_refused(Tools::OnlyPip, ".nvmrc asks for Node.js 98").await;
    shop.replace("onrush.toml", "'nodejs'", "'nodejs98.x'");
    shop.assert_refused(Tools::OnlyPip, "older than nodejs98.x").await;

    let platform = shop.cluster.http.get(format!("{}/v1/platform?runtime=nodejs", shop.cluster.members[0].api()));
    let platform: Value = platform.send().await.unwrap().json().await.unwrap();
    let version = platform["node_version"].as_str().unwrap();
    let major = version.split('.').next().unwrap();
    shop.replace("onrush.toml", "nodejs98.x", &format!("nodejs{major}.x"));
    shop.write(".nvmrc", &format!("{major}.98"));
    shop.assert_refused(Tools::OnlyPip, &format!("allow {version} in .nvmrc")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_package_does_not_lose_the_output_of_its_build_to_git() {
    let Some(shop) = Fixture::start().await else { return };
    shop.write("app.py", "def run(*_): return open('dist/a.css').read()");
    shop.write(".gitignore", "dist");
    shop.replace("onrush.toml", "handler", "build = 'mkdir -p dist; printf built > dist/a.css'\nhandler");
    shop.assert_refused(Tools::OnlyPip, "Add the line !/dist to .onrushignore").await;
    shop.write(".onrushignore", "!/dist");
    assert_eq!(shop.deploy(Tools::OnlyPip).await, "built");
}
