use super::*;
use crate::manifest::Manifest;

/// The manifest for a directory with these files.
fn init(files: &[(&str, &str)]) -> Result<String, String> {
    let parent = tempfile::tempdir().unwrap();
    let directory = parent.path().join("My Shop_2");
    for (name, text) in files {
        fs::create_dir_all(directory.join(name).parent().unwrap()).unwrap();
        fs::write(directory.join(name), text).unwrap();
    }
    let project = recognize(&directory).map_err(|error| error.message().to_owned())?;
    let manifest = format_manifest(&name_of(&directory).unwrap(), &project);
    assert!(manifest.starts_with("[function.my-shop-2]\n"), "{manifest}");
    let parsed = Manifest::parse(&manifest, directory.clone());
    assert_eq!(parsed.is_ok(), project.is_complete, "{manifest}: {parsed:?}");
    if !project.is_complete {
        Manifest::parse(&manifest.replace("# command", "command"), directory).unwrap();
    }
    Ok(manifest)
}

#[test]
fn each_kind_of_project_gets_a_valid_manifest() {
    let gunicorn = ("requirements.txt", "Flask\r\n\r\nGunicorn==23.0\r\n");
    let flask = ("web.py", "import flask\r\nsite = flask.Flask(__name__)\r\n");
    let factory = ("shop/__init__.py", "def create_app():\n    app = Flask(__name__)\n");
    let package = ("package.json", r#"{"scripts": {"start": "node src/a.js"}, "dependencies": {"express": "4"}}"#);
    for (files, line) in [
        (&[flask, ("Dockerfile", "")][..], r#"image = "Dockerfile""#),
        (&[flask], "python3 -m flask --app 'web:site' run --port $PORT"),
        (&[flask, gunicorn, package], "gunicorn 'web:site' --bind 127.0.0.1:$PORT"),
        (&[factory, gunicorn], "gunicorn 'shop:create_app()'"),
        (&[flask, ("requirements.txt", "-r base.txt"), ("base.txt", "gunicorn")], "gunicorn 'web:site'"),
        (&[flask, ("pyproject.toml", "[tool.poetry.dependencies]\nGunicorn = '*'")], "gunicorn 'web:site'"),
        (&[flask, ("Pipfile", "[packages]\ngunicorn = '*'")], "gunicorn 'web:site'"),
        (&[flask, (".python-version", "3.13.1\r\n")], r#"runtime = "python3.13""#),
        (&[package, ("package-lock.json", "{}")], r#"build = "npm ci""#),
        (&[package, ("pnpm-lock.yaml", "")], r#"build = "pnpm install --frozen-lockfile""#),
        (&[("app/main.py", "api: FastAPI = FastAPI()")], "uvicorn app.main:api --port $PORT"),
        (
            &[("manage.py", ""), ("shop/wsgi.py", "application = get_wsgi_application()"), gunicorn],
            "gunicorn 'shop.wsgi:application'",
        ),
        (&[("job.py", "def run(event, context): pass")], r#"handler = "job.run""#),
        (&[flask, ("Procfile", "worker: a\r\nweb: python web.py \"x\"\r\n")], r#"python web.py "x""#),
        (
            &[package, ("Procfile", "web: npm start")],
            "command = \"node src/a.js\"\ncontainer = true\nbuild = \"npm install\"",
        ),
        (&[("package.json", "{}"), ("index.js", "exports.handler = 1")], r#"handler = "index.handler""#),
        (&[("package.json", "{}"), ("src/index.ts", "export default new Hono()")], r#"source = "src/index.ts""#),
        (&[package, ("index.js", "export default new Hono()")], r#"runtime = "nodejs""#),
        (&[("main.ts", "export default {fetch(r){return Response.json(1)}}")], r#"source = "main.ts""#),
        (&[("Procfile", "web: ./serve")], "command = \"./serve\"\nhttp = true"),
        (&[("go.mod", ""), ("cmd/api/main.go", "package main")], "go build -o bootstrap ./cmd/api"),
        (&[("package.json", "{}"), ("public/index.html", "")], r#"assets = "public""#),
    ] {
        let manifest = init(files).unwrap();
        assert!(manifest.contains(line), "{manifest}");
    }
}

fn assert_lines(cases: &[(&[(&str, &str)], &str)]) {
    for (files, line) in cases {
        let manifest = init(files).unwrap();
        assert!(manifest.contains(line), "{files:?}: {manifest}");
    }
}

#[test]
fn the_procfile_decides() {
    let (module, migrate) = (("go.mod", ""), ("cmd/migrate/main.go", "package main"));
    let package = ("package.json", r#"{"scripts": {"start": "node a.js", "live": "node b.js"}}"#);
    assert_lines(&[
        (&[module, migrate, ("cmd/z/main.go", "package main"), ("Procfile", "web: bin/z")], "bootstrap ./cmd/z"),
        (&[module, migrate, ("cmd/z/main.go", "package main\nhttp.ListenAndServe")], "bootstrap ./cmd/z"),
        (&[module, migrate, ("Procfile", "web: A=1 bin/z -port $PORT")], "A=1 ./bootstrap -port $PORT"),
        (&[module, migrate, ("Procfile", "web: go run . -v")], "\"./bootstrap -v\""),
        (&[package, ("tool.py", ""), ("Procfile", "web: remix-serve build")], "runtime = \"nodejs\""),
        (
            &[("package.json", r#"{"dependencies": {"a": "1"}}"#), ("node_modules/a", ""), ("server.js", "")],
            "] || npm i",
        ),
        (&[package, ("Procfile", "web: bundle exec puma")], "runtime = \"process\""),
        (&[package, ("tool.py", ""), ("Procfile", "\u{feff}web : yarn live\r\n")], "command = \"node b.js\""),
    ]);
}

#[test]
fn any_wsgi_or_asgi_object_is_found() {
    let gunicorn = ("requirements.txt", "gunicorn");
    let django = [
        ("site/manage.py", ""),
        ("site/shop/asgi.py", "application = get_asgi_application()"),
        ("site/shop/wsgi.py", "application = get_wsgi_application()"),
    ];
    assert_lines(&[
        (&[("src/shop/main.py", "app = FastAPI()")], "env PYTHONPATH=src:$PYTHONPATH python3 -m uvicorn shop.main:app"),
        (&[("src/main.py", "from src.db import x\napp = FastAPI()")], "\"python3 -m uvicorn src.main:app"),
        (
            &[("api/main.py", "import db\napp = Starlette()"), ("api/db.py", "")],
            "api:$PYTHONPATH python3 -m uvicorn main:app",
        ),
        (&[("a.py", "def build():\n  return FastAPI()\napi = build()")], "uvicorn a:api --port"),
        (&[("a.py", "def create_app():\n  return Litestar()")], "uvicorn a:create_app --factory"),
        (&[("a.py", "async def app(scope, receive, send): ...")], "uvicorn a:app"),
        (&[("a.py", "app = Quart(__name__)"), ("requirements.txt", "Quart==0.20")], "hypercorn 'a:app'"),
        (&[("a.py", "def application(environ, start_response): ..."), gunicorn], "gunicorn 'a:application'"),
        (&[("wsgi.py", "from shop import make\napp = make()"), gunicorn], "gunicorn 'wsgi:app'"),
        (&[("a.py", "api = falcon.App()"), ("requirements.txt", "gunicorn-tools")], "import_module('a').api"),
        (&django, "python3 site/manage.py runserver"),
        (&[("main.py", "web.run_app(app)"), ("index.html", "")], "\"python3 main.py\""),
    ]);
}

#[test]
fn front_ends_are_built_and_served_as_assets() {
    let vite = ("package.json", r#"{"scripts": {"build": "vite build"}, "devDependencies": {"vite": "6"}}"#);
    let react = r#"{"scripts": {"start": "react-scripts start", "build": "react-scripts build"},
                    "dependencies": {"react-router-dom": "6"}}"#;
    let angular = r#"{"projects": {"a": {"architect": {"build": {"builder": "@angular/build:application"}}}}}"#;
    let ng = r#"{"scripts": {"start": "ng serve", "build": "ng build"}, "devDependencies": {"@angular/cli": "20"}}"#;
    let copy = ("package.json", r#"{"scripts": {"build": "cp index.html dist/"}}"#);
    let page = ("index.html", "");
    assert_lines(&[
        (
            &[vite, page, ("src/main.ts", "fetch(a); export default app")],
            "\"dist\"\nbuild = \"npm install && npm run build\"",
        ),
        (&[vite, ("vite.config.ts", "build: { outDir: 'www' }")], "assets = \"www\""),
        (&[("package.json", react)], r#"{ directory = "build", not-found = "single-page-application" }"#),
        (&[("package.json", ng), ("angular.json", angular)], "assets = \"dist/a/browser\""),
        (&[copy, page], "assets = \"dist\"\nbuild = \"npm run build\""),
        (&[page, ("app.js", "document.title = 'a'")], "assets = \".\""),
        (&[page, ("server.js", "http.createServer(f).listen(80)")], "command = \"node server.js\"\ncontainer = true"),
    ]);
    let refused = init(&[("public/index.html", ""), ("public/mail/contact.PHP", "")]).unwrap_err();
    assert!(refused.contains("public/mail/contact.PHP"), "{refused}");
}

#[test]
fn other_directories_get_a_manifest_to_complete() {
    assert_lines(&[
        (&[("notes.txt", "")], "# command ="),
        (&[("tool.py", "")], "runtime = \"python\""),
        (&[("package.json", "{}")], "runtime = \"nodejs\""),
        (&[("config.ru", ""), ("package.json", "{}"), ("public/index.html", "")], "# image ="),
    ]);
    assert!(init(&[("package.json", "{")]).unwrap_err().contains("package.json is invalid"));
}

#[test]
fn the_output_of_a_build_is_packaged_although_git_ignores_it() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("package.json"), r#"{"scripts": {"start": "node dist", "build": "tsc"}}"#).unwrap();
    fs::write(directory.path().join(".gitignore"), "node_modules\r\n/dist/\r\n").unwrap();
    write_ignore_rules(directory.path(), &recognize(directory.path()).unwrap()).unwrap();
    assert_eq!(read_text(&directory.path().join(".onrushignore")).trim(), "!/dist/");
}
