//! Servers that accept only the hosts on their list.

use std::{fs, path::Path};

use onrush_tests::{
    Cluster,
    process::{self, Output},
    skip,
};

use super::{EXE, start, write_project};

const SETTINGS: &str = "[tune.gateway]\nfunction-hosts = true";

const DJANGO: [(&str, &str); 3] = [
    ("settings.py", "SECRET_KEY = 'a'\nROOT_URLCONF = 'shop.urls'\nALLOWED_HOSTS = ['shop.example']"),
    (
        "urls.py",
        "from django.http import HttpResponse\nfrom django.urls import path\nurlpatterns = [\n    \
         path('', lambda request: HttpResponse(request.get_host())),\n]",
    ),
    (
        "wsgi.py",
        "import os\nfrom django.core.wsgi import get_wsgi_application\n\
         os.environ.setdefault('DJANGO_SETTINGS_MODULE', 'shop.settings')\napplication = get_wsgi_application()",
    ),
];

const MANAGE: &str = "import os\nfrom django.core import management\n\
                      os.environ.setdefault('DJANGO_SETTINGS_MODULE', 'shop.settings')\n\
                      management.execute_from_command_line()";

const STATIC_SETTINGS: &str =
    "INSTALLED_APPS = ['django.contrib.staticfiles']\nSTATIC_URL = '/static/'\nSTATICFILES_DIRS = ['styles']";

/// Refuses each request whose host does not start with `PREFIX`.
const WSGI: &str = "def app(request, respond):\n    \
                    respond('200 OK' if request['HTTP_HOST'].startswith('PREFIX') else '400 Bad Request', [])\n    \
                    return []";

async fn init_and_up(cluster: &Cluster, directory: &Path) -> Output {
    cluster.onrush(0, &["init", directory.to_str().unwrap()]).await.success();
    cluster.onrush(0, &["up", "-f", directory.join("onrush.toml").to_str().unwrap()]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn django_is_served_at_its_own_hosts_and_at_the_printed_one() {
    if !Path::new("/usr/lib/python3/dist-packages/django").is_dir() {
        return skip::missing_tool("python3-django is not installed");
    }
    let Some(cluster) = start(1, SETTINGS).await else { return };
    let directory = write_project(&cluster, "shop", &[]);
    fs::create_dir(directory.join("shop")).unwrap();
    DJANGO.iter().for_each(|(name, text)| fs::write(directory.join("shop").join(name), text).unwrap());
    assert!(init_and_up(&cluster, &directory).await.success().contains("open it: http://shop.localhost:"));

    let gateway = cluster.members[0].gateway();
    for (host, path, status) in
        [("shop.localhost", "/", 200), ("shop.example", "/function/shop/", 200), ("a.example", "/function/shop/", 400)]
    {
        let response = cluster.http.get(format!("{gateway}{path}")).header("host", host).send().await.unwrap();
        assert_eq!(response.status(), status, "{host}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_static_files_of_django_are_collected_and_served() {
    if !Path::new("/usr/lib/python3/dist-packages/django").is_dir() {
        return skip::missing_tool("python3-django is not installed");
    }
    let Some(cluster) = start(1, SETTINGS).await else { return };
    let directory = write_project(&cluster, "shop", &[("manage.py", MANAGE.as_bytes())]);
    for folder in ["shop", "styles"] {
        fs::create_dir(directory.join(folder)).unwrap();
    }
    for (name, text) in DJANGO {
        let more = if name == "settings.py" { STATIC_SETTINGS } else { "" };
        fs::write(directory.join("shop").join(name), format!("{text}\n{more}")).unwrap();
    }
    fs::write(directory.join("styles/site.css"), "body {}").unwrap();
    let script = format!(
        "cd \"$1\" && export PATH=/usr/bin:/bin && \"$0\" init && \"$0\" up --api {}",
        cluster.members[0].api()
    );
    process::run(Path::new("sh"), &["-c", &script, EXE, directory.to_str().unwrap()]).await.success();

    let request = cluster.http.get(format!("{}/static/site.css", cluster.members[0].gateway()));
    let response = request.header("host", "shop.localhost").send().await.unwrap();
    assert_eq!(response.text().await.unwrap(), "body {}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_that_the_server_refuses_gets_a_warning_and_is_not_printed() {
    let Some(cluster) = start(1, SETTINGS).await else { return };
    // The last one refuses the request for another reason than its host.
    for (name, prefix, is_refused) in [("strict", "127.0.0.1", true), ("open", "", false), ("closed", "none", false)] {
        let directory = write_project(&cluster, name, &[("app.py", WSGI.replace("PREFIX", prefix).as_bytes())]);
        let output = init_and_up(&cluster, &directory).await;
        assert_eq!(output.stderr.contains(&format!("refuses the host {name}.localhost")), is_refused, "{output:?}");
        assert_eq!(output.success().contains("open it:"), !is_refused, "{name}");
    }
}
