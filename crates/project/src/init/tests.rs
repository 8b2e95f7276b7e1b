use super::*;
use crate::{manifest::Manifest, test_files::write_file};

/// The manifest for a directory with these files.
fn init(files: &[(&str, &str)]) -> Result<String, String> {
    let parent = tempfile::tempdir().unwrap();
    let directory = parent.path().join("My Shop_2");
    for (name, text) in files {
        write_file(&directory, name, text);
    }
    let project = recognize(&directory).map_err(|error| error.to_string())?;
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
        (&[flask], "env FLASK_APP='web:site' python3 -m flask run --port $PORT"),
        (&[flask, gunicorn, package], "gunicorn 'web:site' --bind 127.0.0.1:$PORT"),
        (&[factory, gunicorn], "gunicorn 'shop:create_app()'"),
        (&[factory, gunicorn, ("run.py", "from shop import create_app\napp = create_app(Prod)")], "gunicorn 'run:app'"),
        (&[factory, gunicorn, ("jobs.py", "app = create_app()"), ("wsgi.py", "shop = create_app()")], "'wsgi:shop'"),
        (&[factory, gunicorn, ("jobs.py", "app = create_app()\napp.app_context().push()")], "'shop:create_app()'"),
        (&[flask, ("requirements.txt", "flask\nwaitress; sys_platform == 'win32'")], "python3 -m flask run"),
        (&[flask, ("requirements.txt", "gunicorn; os_name != 'nt' and python_version > '3'")], "gunicorn 'web:site'"),
        (&[flask, ("requirements.txt", "-r base.txt"), ("base.txt", "gunicorn")], "gunicorn 'web:site'"),
        (&[flask, ("pyproject.toml", "[tool.poetry.dependencies]\nGunicorn = '*'")], "gunicorn 'web:site'"),
        (&[flask, ("Pipfile", "[packages]\ngunicorn = '*'")], "gunicorn 'web:site'"),
        (&[flask, (".python-version", "3.13.1\r\n")], r#"runtime = "python""#),
        (&[package, ("package-lock.json", "{}")], r#"build = "npm ci""#),
        (&[package, ("pnpm-lock.yaml", "")], r#"build = "pnpm install --frozen-lockfile""#),
        (&[package, ("bun.lockb", "\0")], r#"build = "bun install --frozen-lockfile""#),
        (&[package, ("yarn.lock", "# yarn lockfile v1\n")], r#"build = "yarn install --frozen-lockfile""#),
        (&[package, ("yarn.lock", "__metadata:\n")], "YARN_NODE_LINKER=node-modules yarn install --immutable"),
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
        (&[("index.js", "addEventListener('fetch', (e) => e.respondWith(a))")], r#"source = "index.js""#),
        (&[("main.ts", "export default {fetch(r){return Response.json(1)}}")], r#"source = "main.ts""#),
        (&[("main.ts", "Deno.serve(() => new Response())")], r#"engine = "v8""#),
        (&[("deno.json", "{}"), ("main.ts", "export default { fetch }")], r#"engine = "v8""#),
        (
            &[("deno.json", r#"{"tasks": {"build": "vite build", "start": "deno serve -A _fresh/server.js"}}"#)],
            "build = \"deno task build\"\nassets = \"_fresh/client\"\nsource = \"_fresh/server.js\"",
        ),
        (&[("Procfile", "web: ./serve")], "command = \"./serve\"\nhttp = true"),
        (&[("go.mod", ""), ("cmd/api/main.go", "package main")], "go build -o bootstrap ./cmd/api"),
        (&[("htdocs/index.php", "")], "php -d session.save_path=/tmp -S 127.0.0.1:$PORT -t htdocs"),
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
fn what_npm_runs_before_the_start_is_part_of_the_command_unless_it_is_the_build() {
    let migrates = ("package.json", r#"{"scripts": {"prestart": "node migrate.js", "start": "node a.js"}}"#);
    let builds = r#"{"scripts": {"prestart": "npm run build", "build": "tsc", "start": "node a.js"}}"#;
    assert_lines(&[
        (&[migrates], r#"command = "node migrate.js && node a.js""#),
        (&[migrates, ("Procfile", "web: npm start")], r#"command = "node migrate.js && node a.js""#),
        (&[migrates, ("Procfile", "web: node b.js")], r#"command = "node b.js""#),
        (&[("package.json", builds)], r#"command = "node a.js""#),
    ]);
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
        (&[("config.ru", ""), ("Procfile", "web: unicorn -p $PORT")], "runtime = \"process\""),
        (&[package, ("tool.py", ""), ("Procfile", "\u{feff}web : yarn live\r\n")], "command = \"node b.js\""),
    ]);
}

#[test]
fn a_project_for_node_chooses_its_version_manager_and_build() {
    let server = ("server.js", "");
    let declared = ("package.json", r#"{"packageManager": "pnpm@10.1.0", "dependencies": {"a": "1"}}"#);
    assert_lines(&[
        (&[server, declared, ("package-lock.json", "{}"), ("pnpm-lock.yaml", "")], "build = \"pnpm install"),
        (&[server, (".nvmrc", "v22.1.0\r\n")], "\"nodejs22.x\""),
        (&[server, ("package.json", r#"{"engines": {"node": "^20.9"}}"#)], "\"nodejs20.x\""),
        (&[server, ("package.json", r#"{"engines": {"node": "18.x || 20.x"}}"#)], "\"nodejs\""),
        (&[server, (".nvmrc", "lts/*")], "\"nodejs\""),
        (
            &[server, ("package.json", r#"{"scripts": {"build": "a", "heroku-postbuild": "b"}}"#)],
            "run heroku-postbuild",
        ),
    ]);
}

#[test]
fn a_server_in_go_needs_a_module_only_for_other_packages() {
    let server =
        |imports: &str| format!("package main\n{imports}\nfunc main() {{ http.ListenAndServe(\"a.b:80\", nil) }}");
    let plain = server("import (\n\t\"net/http\"\n\t// \"example.com/old\"\n)");
    let plain = ("main.go", plain.as_str());
    assert_lines(&[
        (&[plain, ("public/index.html", "")], "go build -o bootstrap ./*.go"),
        (&[plain, ("main_test.go", "\nimport \"example.com/assert\"")], "bootstrap ./*.go"),
        (&[plain, ("main2.go", plain.1), ("a.go", "package main\nfunc main() {}")], "bootstrap ./main.go"),
        (&[plain, ("Procfile", "web: shop -v")], "command = \"./bootstrap -v\""),
        (&[("main.go", &server("import (\n\t\"os\"\n\tweb \"example.com/web\"\n)"))], "# command ="),
        (&[("main.go", &server("import \"./routes\""))], "# command ="),
        (&[plain, ("server.js", "")], "node server.js"),
        (&[("hello.js", "http.createServer(f).listen(80)")], "node hello.js"),
        (&[("serve.js", "http.createServer(f).listen(80)"), ("index.html", "")], "assets = "),
        (
            &[("manage.py", ""), ("a/manage.py", ""), ("a/shop/wsgi.py", "application = get_wsgi_application()")],
            "runpy.run_path('a/manage.py', run_name='__main__')",
        ),
        (&[("tools/main.go", "package main"), ("index.html", "")], "assets = \".\""),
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
        (&[("a.py", "app, rt = fast_app()")], "uvicorn a:app"),
        (&[("a.py", "def create_app(store):\n  falcon.App()\ndef get_app(): ..."), gunicorn], "'a:get_app()'"),
        (&[("a.py", "app = Sanic('a')\napp.run()"), ("requirements.txt", "sanic")], "'fork'; import a"),
        (
            &[("a/__init__.py", "def main(global_config, **settings):"), ("production.ini", "[app:main]\nwaitress")],
            "a.main({}, **plaster.get_settings('production.ini', 'app:main'))",
        ),
        (&[("a.py", "app = dash.Dash()\nsite = app.server"), gunicorn], "gunicorn 'a:site'"),
        (&[("a.py", "app = dash.Dash()"), gunicorn], "import_module('a').app.server)"),
        (&[("a.py", "app = Flask('a')"), ("requirements.txt", "gunicorn==19.9.0")], "$PORT --preload"),
        (&[("a.py", "app = Flask('a')"), ("__init__.py", "")], "import_module('a').app)"),
        (&[("server.py", "app = Unknown()"), ("requirements.txt", "uvicorn")], "uvicorn server:app"),
        (&[("main.py", "application = make()"), gunicorn], "gunicorn 'main:application'"),
        (&[("tasks.py", "app = Celery()"), gunicorn], "# command ="),
        (&django, "runpy.run_path('site/manage.py'"),
        (&[("main.py", "web.run_app(app)"), ("index.html", "")], "\"python3 main.py\""),
    ]);
}

#[test]
fn python_is_read_by_its_syntax() {
    let nested = format!("a = {}{}\nsite = Flask(__name__)", "f(".repeat(20_000), ")".repeat(20_000));
    let factory = "def create_app(\n  debug: bool = False,\n):\n  web = Flask(__name__)\n  return web\n";
    for (source, line) in [
        ("'''Such as:\napp = Flask(__name__)\n'''\n# app = FastAPI()\nhelp = 'call Bottle()'", "# command ="),
        ("if __name__ == '__main__':\n  app = Flask(__name__)", "# command ="),
        ("if __name__ == '__main__':\n  pass\nelse:\n  site = Flask(__name__)", "'a:site'"),
        ("site = (\n  Flask(__name__)\n)", "'a:site'"),
        ("from falcon import App as Web\nsite = Web()", "'a:site'"),
        ("print 'old'\n$ = )\n\nsite = Flask(__name__)", "'a:site'"),
        (&nested, "'a:site'"),
        (factory, "'a:create_app()'"),
        (&format!("{factory}site = create_app()"), "'a:site'"),
        (&format!("{factory}def load(): return {{}}\nmapping = load()"), "'a:create_app()'"),
        ("def app(\n  environ: dict[str, Any],\n  start_response,\n): ...", "gunicorn 'a:app'"),
        ("def run(\n  event: dict[str, Any],\n  context,\n): ...", "handler = \"a.run\""),
    ] {
        assert_lines(&[(&[("a.py", source), ("requirements.txt", "gunicorn")], line)]);
    }
}

#[test]
fn the_script_that_starts_a_server_is_preferred_to_the_module_that_defines_it() {
    let wrapper = "class App:\n  def __init__(self):\n    self.bottle = Bottle()\ndef create_app():\n  return App()";
    let tool = ("a_tool.py", "import os\nif __name__ == '__main__': ...");
    let main = "import web.server\nif __name__ == '__main__': ...";
    assert_lines(&[
        (&[("app.py", wrapper), ("main.py", "from app import create_app\nif __name__ == '__main__':")], "3 main.py"),
        (&[("web/server.py", "uvicorn.run(a)"), tool, ("z.py", main)], "3 z.py"),
        (&[("server.py", "httpd.serve_forever()"), tool], "python3 server.py"),
        (&[("package.json", r#"{"scripts": {"start": "server.js"}}"#)], "\"node server.js\""),
        (&[("package.json", r#"{"scripts": {"start": "nodemon a.js -v"}}"#)], "\"node a.js -v\""),
    ]);
}

#[test]
fn only_a_public_home_page_becomes_the_readiness_path() {
    let django = ("shop/wsgi.py", "application = get_wsgi_application()");
    let include = ("shop/urls.py", "urlpatterns = [path('', include('pages.urls'))]");
    let blueprint = ("blog.py", "bp = Blueprint('blog', __name__)\n@bp.route('/')\ndef index():");
    let routed = ("a.py", "app = FastAPI()\napp.include_router(router)");
    let index = ("pages/urls.py", "urlpatterns = [path('', views.index)]");
    let flask = ("a.py", "app = Flask(__name__)\r\n@app.route('/')\r\ndef index():");
    for (files, expected) in [
        (&[flask][..], true),
        (&[("a.py", "app = Flask(__name__)\napp.register_blueprint(blog.bp)"), blueprint], true),
        (&[("a.py", "app = Flask(__name__)\napp.register_blueprint(blog.bp, url_prefix='/b')"), blueprint], false),
        (&[("a.py", "app = Flask(__name__)"), blueprint], false),
        (&[routed, ("b.py", "router = APIRouter()\n@router.get('/')\ndef index():")], true),
        (&[routed, ("b.py", "router = APIRouter(prefix='/b')\n@router.get('/')\ndef index():")], false),
        (&[flask, ("Procfile", "web: gunicorn a:app")], true),
        (&[flask, ("Procfile", "web: gunicorn other:app")], false),
        (&[("a.py", "app = FastAPI()\n@app.get(\"/\")\nasync def index(request: Request):")], true),
        (&[("a.py", "app = FastAPI()\n@app.get('/')\ndef index(user = Depends(login)):")], false),
        (&[("a.py", "app = FastAPI()\n@router.get('/')\ndef index():")], false),
        (&[("a.py", "app = Flask(__name__)\n@app.route('/')\n@login_required\ndef index():")], false),
        (&[("a.py", "app = Flask(__name__)\n@app.route('/', methods=['POST'])\ndef index():")], false),
        (
            &[django, ("shop/urls.py", "urls = [path(\"\", views.index)]"), ("Procfile", "web: gunicorn shop.wsgi")],
            true,
        ),
        (&[django, ("shop/urls.py", "'''Add a URL:\npath('', views.home)\n'''")], false),
        (&[django, include, index], true),
        (&[django, include, index, ("shop/settings.py", "ALLOWED_HOSTS = []")], true),
        (&[django, include, index, ("shop/settings.py", "ALLOWED_HOSTS = ['shop.example', '.localhost']")], true),
        (&[django, include, index, ("shop/settings.py", "ALLOWED_HOSTS = ['shop.example', '127.0.0.1']")], false),
        (&[django, include, index, ("shop/settings.py", "ALLOWED_HOSTS = [\n  'shop.example',\n]")], false),
        (
            &[django, include, index, ("shop/settings.py", "ALLOWED_HOSTS = ['a.example']\nALLOWED_HOSTS += ['*']")],
            true,
        ),
        (&[django, include, ("pages/urls.py", "urls = [path('about/', views.about)]")], false),
    ] {
        assert_eq!(init(files).unwrap().contains("ready = \"/\""), expected, "{files:?}");
    }
}

#[test]
fn django_gets_settings_with_local_hosts_unless_its_own_have_them_or_are_unknown() {
    let choose = |name: &str| format!("os.environ.setdefault('DJANGO_SETTINGS_MODULE', {name})\r\n");
    let server = |choice: &str| format!("{choice}application = get_wsgi_application()\r\n");
    let usual = server(&choose("\"shop.settings\""));
    let extend = |wsgi: &str, settings: &str, other: (&str, &str)| {
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir_all(directory.path().join("src/shop")).unwrap();
        let manage = ("src/manage.py", &*choose("'shop.local'"));
        for (name, text) in [manage, ("src/shop/wsgi.py", wsgi), ("src/shop/settings.py", settings), other] {
            fs::write(directory.path().join(name), text).unwrap();
        }
        let project = recognize(directory.path()).unwrap();
        let manifest = format_manifest(&"shop".parse().unwrap(), &project);
        Manifest::parse(&manifest, directory.path().into()).unwrap();
        assert_eq!(manifest.contains("DJANGO_SETTINGS_MODULE = \"onrush_settings\""), project.new_file.is_some());
        let file = project.new_file?;
        assert_eq!(file.path, "src/onrush_settings.py");
        Some(file.text.split_once("from ")?.1.split_once(" import *")?.0.to_owned())
    };

    let gunicorn = ("requirements.txt", "django\ngunicorn");
    let narrow = "ALLOWED_HOSTS = ['127.0.0.1', 'localhost']";
    for (wsgi, settings, other, expected) in [
        (&usual, narrow, gunicorn, Some("shop.settings")),
        (&usual, "ALLOWED_HOSTS = []", gunicorn, Some("shop.settings")),
        (&usual, "from .base import *", gunicorn, Some("shop.settings")),
        (&usual, "ALLOWED_HOSTS = ['*']\nif LIVE:\n    ALLOWED_HOSTS = [HOST]", gunicorn, Some("shop.settings")),
        (&usual, narrow, ("requirements.txt", "django"), Some("shop.local")),
        (&usual, narrow, ("Procfile", "web: gunicorn --chdir src shop.wsgi"), Some("shop.settings")),
        (&usual, "ALLOWED_HOSTS = []  # not ['*']", gunicorn, Some("shop.settings")),
        (&usual, "ALLOWED_HOSTS = [\n  'shop.example',\n  '.localhost',\n]", gunicorn, None),
        (&usual, "ALLOWED_HOSTS = [\"*\"]", gunicorn, None),
        (&usual, "ALLOWED_HOSTS = ['shop.example', '.localhost']", gunicorn, None),
        (&usual, narrow, ("Procfile", "web: python src/manage.py runserver --settings shop.live"), None),
        (&server(&choose("chosen")), narrow, gunicorn, None),
        (&server(&(choose("'shop.a'") + &choose("'shop.b'"))), narrow, gunicorn, None),
        (&format!("load_dotenv()\n{usual}"), narrow, gunicorn, None),
    ] {
        assert_eq!(extend(wsgi, settings, other).as_deref(), expected, "{wsgi} {settings} {other:?}");
    }
}

#[test]
fn files_without_an_effect_are_named() {
    for (files, expected) in [
        ([("a.py", "app = Flask(__name__)"), ("runtime.txt", "python-3.10.2\r\n")], "runtime.txt"),
        ([("index.php", ""), (".htaccess", "RewriteEngine On")], ".htaccess"),
        ([("server.js", ""), (".nvmrc", "lts/*")], "lts/*"),
    ] {
        let directory = tempfile::tempdir().unwrap();
        for (index, (name, text)) in files.iter().enumerate() {
            fs::write(directory.path().join(name), text).unwrap();
            let notes = recognize(directory.path()).unwrap().notes;
            assert_eq!(notes.iter().any(|note| note.contains(expected)), index == 1, "{notes:?}");
        }
    }
}

#[test]
fn the_list_for_production_in_a_folder_of_requirements_is_used() {
    let flask = ("a.py", "app = Flask(__name__)");
    let production = ("requirements/production.txt", "gunicorn");
    assert_lines(&[
        (&[flask, ("requirements/base.txt", "waitress"), production], "gunicorn 'a:app'"),
        (&[flask, ("requirements/shop", "gunicorn"), ("requirements/test", "")], "gunicorn 'a:app'"),
        (&[flask, ("requirements/a.txt", "gunicorn"), ("requirements/b.txt", "gunicorn")], "-m flask"),
        (&[flask, production, ("requirements.txt", "")], "-m flask"),
        (&[flask, production, ("Pipfile", "packages.flask = '*'")], "-m flask"),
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

#[test]
fn php_is_served_from_the_project_itself_unless_that_publishes_protected_files() {
    let index = ("index.php", "");
    assert_lines(&[
        (&[index, (".htaccess", "RewriteRule ^(.*)$ index.php [L]")], "-S 127.0.0.1:$PORT -t .\""),
        (&[index, ("public/index.php", "")], "-t public"),
        (&[("app/index.php", "")], "-t app"),
        (&[("app/index.php", ""), ("app/data/.htaccess", "Deny from all")], "# image ="),
        (&[index, ("data/.htaccess", "Require all denied")], "# image ="),
        (&[index, ("data/dump.SQL", "")], "# image ="),
        (&[index, (".github/ci.yml", "")], "-t ."),
        (&[("public/index.php", ""), ("config.ini", "")], "-t public"),
        (&[index, ("composer.json", "{}")], "# image ="),
    ]);

    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("index.php"), "").unwrap();
    write_ignore_rules(directory.path(), &recognize(directory.path()).unwrap()).unwrap();
    assert_eq!(read_text(&directory.path().join(".onrushignore")).trim(), "/onrush.toml");
}
