//! The commands of applications beside their server: builds, releases and workers.

use super::*;
use crate::{manifest::Manifest, test_files::write_file};

const MANAGE: (&str, &str) = ("manage.py", "os.environ.setdefault('DJANGO_SETTINGS_MODULE', 'shop.settings')");
const WSGI: (&str, &str) = (
    "shop/wsgi.py",
    "os.environ.setdefault('DJANGO_SETTINGS_MODULE', 'shop.settings')\napplication = get_wsgi_application()",
);
const SETTINGS: (&str, &str) = (
    "shop/settings.py",
    "INSTALLED_APPS = ['django.contrib.admin', 'django.contrib.staticfiles']\nALLOWED_HOSTS = ['*']\n\
     STATIC_URL = 'static/'\nSTATIC_ROOT = BASE_DIR / 'collected'",
);
const WHITENOISE: (&str, &str) = ("requirements.txt", "gunicorn\nwhitenoise");
const GUNICORN: (&str, &str) = ("requirements.txt", "gunicorn");

/// The manifest, the notes and the other files that `init` writes, as one text.
fn init(files: &[(&str, &str)]) -> String {
    let directory = tempfile::tempdir().unwrap();
    for (name, text) in files {
        write_file(directory.path(), name, text);
    }
    let written = write_manifest(directory.path(), Some("shop".parse().unwrap())).unwrap();
    Manifest::parse(&written.text, directory.path().into()).unwrap();
    let others = [".onrushignore", "onrush_settings.py"].map(|name| read_text(&directory.path().join(name)));
    format!("{}{:?}\n{}", written.text, written.notes, others.concat())
}

#[track_caller]
fn check(files: &[(&str, &str)], present: &[&str], absent: &[&str]) {
    let text = init(files);
    assert!(present.iter().all(|part| text.contains(part)), "{present:?}: {text}");
    assert!(!absent.iter().any(|part| text.contains(part)), "{absent:?}: {text}");
}

#[test]
fn static_files_of_django_are_collected_for_whitenoise_or_else_for_the_gateways() {
    let build = "build = \"python manage.py collectstatic --noinput\"";
    check(
        &[MANAGE, WSGI, SETTINGS, WHITENOISE],
        &[build, "!/collected/\n!/collected/**"],
        &["assets =", "environment"],
    );
    check(
        &[MANAGE, WSGI, SETTINGS, GUNICORN],
        &[build, "assets = \"onrush_assets\"", "STATIC_ROOT = "],
        &["collected/"],
    );

    let split = ("shop/settings/base.py", "STATIC_ROOT = 'collected'");
    check(&[MANAGE, WSGI, split, WHITENOISE], &[build, "!/collected/"], &[]);
    let unknown = ("shop/settings.py", "STATIC_ROOT = os.environ['ROOT']");
    check(&[MANAGE, WSGI, unknown, WHITENOISE], &["are not collected"], &[build]);
    let remote = ("shop/live.py", "STATIC_URL = 'https://cdn.example.com/'");
    check(&[MANAGE, WSGI, SETTINGS, remote, GUNICORN], &["are not collected"], &[build]);
}

#[test]
fn the_commands_of_django_use_the_settings_of_its_server() {
    let manage = MANAGE.1.replace("shop.settings", "shop.local");
    let expected = "DJANGO_SETTINGS_MODULE = \"shop.settings\"";
    check(&[("manage.py", &manage), WSGI, SETTINGS, WHITENOISE], &[expected], &[]);
}

#[test]
fn what_a_procfile_runs_once_leaves_the_command() {
    let server = "command = \"gunicorn shop.wsgi\"";
    let migrate = "before-release = \"python manage.py migrate\"\n";
    for procfile in [
        "web: gunicorn shop.wsgi\nrelease: python manage.py migrate",
        "web: gunicorn shop.wsgi\nrelease: python manage.py collectstatic --noinput && python manage.py migrate",
        "web: python manage.py migrate && python manage.py collectstatic --no-input; gunicorn shop.wsgi",
    ] {
        check(&[MANAGE, WSGI, SETTINGS, WHITENOISE, ("Procfile", procfile)], &[server, migrate], &["scratch ="]);
    }
    for web in ["cd a && python manage.py migrate && gunicorn a", "python manage.py migrate || true; gunicorn a"] {
        check(&[GUNICORN, ("Procfile", &format!("web: {web}"))], &[web], &["before-release"]);
    }
    let node = ("Procfile", "web: node a.js\nrelease: node migrate.js; node seed.js");
    check(&[("package.json", "{}"), node], &["before-release = \"node migrate.js; node seed.js\""], &[]);
}

#[test]
fn process_types_that_do_not_run_are_named_with_their_replacement() {
    let procfile = ("Procfile", "web: ./serve\nworker: ./work\nrelease: ./migrate");
    check(&[procfile], &["`worker` of the Procfile", "queue", "[[schedule]]"], &["`release` of"]);
    check(&[procfile, ("Dockerfile", "")], &["`worker` of the Procfile", "`release` of"], &["before-release ="]);
}

#[test]
fn flaskenv_chooses_the_application() {
    let other = ("app.py", "app = Flask(__name__)");
    let factory = ("shop/__init__.py", "def create_app(name=None):\n  return Flask(__name__)");
    let entry = ("live.py", "from shop import create_app\napp = create_app()\nsite = create_app('a')");
    for (line, expected) in [
        ("FLASK_APP=live.py", "'live:app'"),
        ("export FLASK_APP = 'live:site' # for production\r\n", "'live:site'"),
        ("FLASK_APP=shop", "'shop:create_app()'"),
        ("FLASK_APP=shop:create_app", "'shop:create_app()'"),
        ("FLASK_APP=\"shop:create_app('live')\"", "'shop:create_app(\"live\")'"),
        ("# FLASK_APP=live.py", "'app:app'"),
    ] {
        check(&[other, factory, entry, GUNICORN, (".flaskenv", line)], &[expected], &["FLASK_APP"]);
    }
    check(&[other, GUNICORN, (".flaskenv", "FLASK_APP=absent.py")], &["'app:app'", "FLASK_APP"], &[]);
    check(&[other, (".flaskenv", "FLASK_DEBUG=1")], &["--no-debugger"], &[]);
}

#[test]
fn a_script_named_manage_does_not_put_the_package_of_flask_on_the_import_path() {
    let application = ("shop/app.py", "from shop import db\napp = Flask(__name__)");
    check(&[application, ("shop/manage.py", "import click"), GUNICORN], &["'shop.app:app'"], &["PYTHONPATH"]);
}
