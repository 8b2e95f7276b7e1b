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
    let project = recognize(&directory).map_err(|error| format!("{error:?}"))?;
    let manifest = format_manifest(&name_of(&directory).unwrap(), &project);
    assert!(manifest.starts_with("[function.my-shop-2]\n") && manifest.lines().count() <= 6, "{manifest}");
    Manifest::parse(&manifest, directory).unwrap();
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
        (&[("manage.py", ""), ("shop/wsgi.py", ""), gunicorn], "gunicorn 'shop.wsgi'"),
        (&[("job.py", "def run(event, context): pass")], r#"handler = "job.run""#),
        (&[flask, ("Procfile", "worker: a\r\nweb: python web.py \"x\"\r\n")], r#"python web.py "x""#),
        (&[package, ("Procfile", "web: npm start")], "command = \"node src/a.js\"\nbuild = \"npm install\""),
        (&[("package.json", "{}"), ("index.js", "exports.handler = 1")], r#"handler = "index.handler""#),
        (&[("package.json", "{}"), ("src/index.ts", "export default new Hono()")], r#"source = "src/index.ts""#),
        (&[package, ("index.js", "export default new Hono()")], r#"runtime = "nodejs""#),
        (&[("main.ts", "export default {fetch(r){return Response.json(1)}}")], r#"source = "main.ts""#),
        (&[("wrangler.toml", "main = 'w/a.js'"), ("w/a.js", "export { default } from './b'")], "w/a.js"),
        (&[("Procfile", "web: ./serve")], "command = \"./serve\"\nhttp = true"),
        (&[("go.mod", ""), ("cmd/api/main.go", "")], "go build -o bootstrap ./cmd/api"),
        (&[("package.json", "{}"), ("public/index.html", "")], r#"source = "public""#),
    ] {
        let manifest = init(files).unwrap();
        assert!(manifest.contains(line), "{manifest}");
    }
}

#[test]
fn other_directories_get_the_cause() {
    assert!(init(&[("notes.txt", "")]).unwrap_err().contains("has no project"));
    assert!(init(&[("package.json", "{")]).unwrap_err().contains("package.json is invalid"));
}
