//! What loaders, browsers, crawlers and scripts ask for, and bad input.

use std::fs;

use futures::{StreamExt as _, stream};
use onrush_tests::{cluster::TIMEOUT, wait};
use reqwest::Method;
use serde_json::{Value, json};

use super::{Site, sample, send};

const TRANSPARENT: &str = r#"<svg xmlns="http://www.w3.org/2000/svg" width="40" height="20"><circle r="9"/></svg>"#;

#[tokio::test(flavor = "multi_thread")]
async fn urls_and_the_binding_give_the_nearest_allowed_picture_or_a_typed_refusal() {
    let site = Site::start(1, 1).await;
    check_loaders(&site).await;
    check_formats(&site).await;
    check_svg_files(&site).await;
    check_conditions_and_ranges(&site).await;
    check_binding(&site).await;
    check_cards(&site).await;
    check_posters(&site).await;
    check_embedded_svg(&site).await;
    check_bad_sources(&site).await;
    check_many_widths(&site).await;
    check_private_fonts(&site).await;
    check_deploys(&site).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_binding_is_the_same_on_v8() {
    if onrush_tests::deno::find().is_none() {
        return;
    }
    let site = Site::start(1, 1).await;
    let manifest = fs::read_to_string(site.cluster.root().join("site/onrush.toml")).unwrap();
    site.write("onrush.toml", manifest.replace("[function.web]", "[function.web]\nengine = 'v8'"));
    let deployed = site.up().await;
    if deployed.stderr.contains("lacks namespaces") {
        return onrush_tests::skip::no_sandbox(&deployed.stderr);
    }
    deployed.success();
    check_binding(&site).await;
    check_cards(&site).await;
    check_posters(&site).await;
}

async fn check_loaders(site: &Site) {
    for (loader, rest, size) in [
        ("Astro", "onerror=redirect,width=60,height=50,quality=high,fit=fill,format=png/sample.jpg", (60, 50)),
        ("Nuxt", "w=30,h=70,dpr=2,fit=cover,g=auto,sharpen=1,f=png/sample.jpg", (60, 140)),
        ("Next.js", "width=64,height=64,fit=pad,quality=75,format=png//sample.jpg?v=2", (64, 64)),
        ("unpic", "width=201,height=100,f=png,fit=cover/sample.jpg", (201, 100)),
    ] {
        assert_eq!(site.get(rest).await.png_size(), size, "{loader}");
    }
    let gateway = site.cluster.members[0].gateway();
    assert_eq!(site.get(&format!("w=20,f=png/{gateway}/sample.jpg")).await.png_size().0, 20);

    let by_name = |function: &str, width: u32| {
        let path = format!("/function/{function}/cdn-cgi/image/w={width},f=png/sample.jpg");
        send(site.request(0, Method::GET, &path))
    };
    assert_eq!(by_name("listed", 101).await.png_size().0, 200);
    assert_eq!(by_name("listed", 1_000_000).await.png_size().0, 200);
    assert_eq!(by_name("plain", 100).await.status, 404);

    let whole = site.get("f=png/sample.jpg").await.png_size();
    assert_eq!(site.get("w=1000000,f=png/sample.jpg").await.png_size(), whole);
    let zero = site.get("width=0/sample.jpg").await;
    zero.assert_refused(400, "invalid_option", "invalid width");
    assert_eq!(zero.header("x-onrush-error-origin"), "platform");
    // WeChat's limit for thumbnails.
    assert!(site.get("w=300,h=300,fit=cover,f=jpeg/sample.jpg").await.success().body.len() < 32_000);
}

async fn check_formats(site: &Site) {
    site.upload("logo", site.transform(TRANSPARENT, "[]", r#"{"format": "image/png"}"#).await.success().body).await;
    site.upload("moving", animation(2)).await;
    for (source, accept, expected) in [
        ("sample.jpg", "image/avif,image/webp,*/*", "image/webp"),
        ("sample.jpg", "*/*", "image/jpeg"),
        ("sample.jpg", "image/webp", "image/webp"),
        ("photos/logo", "*/*", "image/png"),
        ("photos/moving", "image/webp", "image/webp"),
        ("photos/moving", "*/*", "image/gif"),
    ] {
        let variant = send(site.variant(0, &format!("w=16,f=auto/{source}")).header("accept", accept)).await.success();
        assert_eq!(variant.header("content-type"), expected, "{source} for {accept}");
        assert!(variant.header("vary").ends_with("Accept"), "{:?}", variant.headers);
    }
    assert_eq!(site.get("f=webp,anim=false/photos/moving").await.header("content-type"), "image/webp");
}

async fn check_svg_files(site: &Site) {
    let logo = r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 40 20"><text y="9">Shop</text></svg>"#;
    let with_html = logo.replace("<text", "<style>@import 'a.css';</style><foreignObject/><text");
    let utf16 = "\u{feff}".encode_utf16().chain(logo.encode_utf16()).flat_map(u16::to_le_bytes);
    site.upload("logo.svg", format!("<!-- by Jo -->{logo}")).await;
    site.upload("html.svg", with_html.clone()).await;
    site.upload("utf16.svg", utf16.collect::<Vec<_>>()).await;
    let get = |options: &str, name: &str, accept: &str| {
        send(site.variant(0, &format!("{options}/photos/{name}.svg")).header("accept", accept))
    };
    let browser = "image/webp,image/svg+xml,*/*";

    for (options, name, expected) in [
        ("w=256,f=auto", "logo", logo),
        ("w=256,dpr=2,q=75", "logo", logo),
        ("w=256,h=128,fit=cover,f=svg", "logo", logo),
        ("w=256,f=auto", "html", &with_html),
        ("w=256,f=auto", "utf16", logo),
    ] {
        let served = get(options, name, browser).await.success();
        assert_eq!((served.header("content-type"), &served.body[..]), ("image/svg+xml", expected.as_bytes()));
        let policy = served.header("content-security-policy");
        assert!(policy.starts_with("default-src 'none';") && policy.ends_with("; sandbox"), "{policy}");
        assert_eq!(served.header("x-content-type-options"), "nosniff");
        assert!(served.header("vary").ends_with("Accept"), "{:?}", served.headers);
    }
    for (options, name, accept, size) in [
        ("w=256,f=png", "logo", browser, (256, 128)),
        ("w=256,f=png", "utf16", browser, (256, 128)),
        ("w=64,dpr=2", "logo", "image/*", (128, 64)),
        ("w=64,h=64,fit=crop", "logo", browser, (64, 64)),
        ("w=64,rotate=90", "logo", browser, (64, 128)),
        ("w=64,background=red", "logo", browser, (64, 32)),
        ("w=64,anim=false", "logo", browser, (64, 32)),
    ] {
        assert_eq!(get(options, name, accept).await.png_size(), size, "{options}");
    }
    assert!(get("w=64", "logo", "*/*").await.header("vary").ends_with("Accept"));
    // Code passes its results on without these headers.
    assert_eq!(site.transform(logo, r#"[{"width": 80}]"#, "{}").await.png_size(), (80, 40));
}

/// An icon in a card has the pixels of its shapes, if they are written there.
async fn check_embedded_svg(site: &Site) {
    let document = |size: u32, content: &str| {
        let root = format!(r#"xmlns="http://www.w3.org/2000/svg" width="{size}" height="{size}" viewBox="0 0 24 24""#);
        format!("<svg {root}>{content}</svg>")
    };
    let shape = r#"<rect x="1.5" y="1.5" width="9" height="9" fill="teal"/>"#;
    let embedded = send(site.request(0, Method::POST, "/embed").body(document(24, shape))).await.success();
    assert_eq!(embedded.body, site.transform(document(240, shape), "[]", "{}").await.success().body);
}

async fn check_conditions_and_ranges(site: &Site) {
    let variant = || site.variant(0, "w=200,f=auto/sample.jpg");
    let whole = send(variant()).await.success();
    let results = site.results().await;

    let part = send(variant().header("range", "bytes=10-109")).await;
    assert_eq!((part.status, &part.body[..]), (206, &whole.body[10..110]));
    assert_eq!(part.header("content-range"), format!("bytes 10-109/{}", whole.body.len()));
    let unchanged = send(variant().header("if-none-match", whole.header("etag"))).await;
    assert_eq!((unchanged.status, unchanged.header("vary")), (304, whole.header("vary")));
    let head = send(site.request(0, Method::HEAD, "/cdn-cgi/image/w=200,f=auto/sample.jpg")).await.success();
    assert_eq!(head.header("content-length"), whole.body.len().to_string());
    assert_eq!(site.results().await, results);
}

async fn check_binding(site: &Site) {
    // Astro passes `fit: null`.
    let steps = r#"[{"width": 90, "height": 30, "fit": "cover", "gravity": {"x": 0}}, {"rotate": 90, "fit": null}]"#;
    let turned = site.transform(sample(), steps, r#"{"format": "image/png"}"#).await;
    let png = turned.body.clone();
    assert_eq!(turned.png_size(), (30, 90));

    let info = send(site.request(0, Method::POST, "/info").body(png.clone())).await.success();
    let expected = json!({ "format": "image/png", "width": 30, "height": 90, "frames": 1, "fileSize": png.len() });
    assert_eq!(serde_json::from_slice::<Value>(&info.body).unwrap(), expected);

    site.transform("plain text", "[]", "{}").await.assert_refused(415, "not_a_picture", "");
    site.transform(sample(), r#"[{"width": 0}]"#, "{}").await.assert_refused(400, "invalid_option", "width");
    let unsupported = site.transform(sample(), r#"[{"gamma": 2}]"#, "{}").await;
    assert!(String::from_utf8_lossy(&unsupported.body).contains("does not support the option gamma"));
}

async fn check_cards(site: &Site) {
    site.upload("card", sample()).await;
    let card = async |title: &str| send(site.request(0, Method::GET, &format!("/card/card?title={title}"))).await;
    let plain = card("Hello").await.success();
    // WhatsApp's limit.
    assert!(plain.header("content-type") == "image/jpeg" && plain.body.len() < 300_000);
    assert_ne!(card("World").await.success().body, plain.body);
    // As markup, this would be refused.
    card("</text><image href='missing.png'/><text>%26%00").await.success();

    card("क").await.success();
    let names_character = async || {
        let log = site.cluster.onrush(0, &["logs", "onrush-pictures"]).await.success();
        if log.contains("U+0915") { Ok(()) } else { Err(log) }
    };
    wait::until("the character without a font in the log", TIMEOUT, names_character).await;

    let outside = r#"<svg xmlns="http://www.w3.org/2000/svg" width="9" height="9"><image href="missing.png"/></svg>"#;
    site.transform(outside, "[]", "{}").await.assert_refused(422, "external_reference", "");
}

async fn check_posters(site: &Site) {
    let files = || fs::read_dir(site.cluster.members[0].dir().join("pictures/results")).unwrap().count();
    let poster = async |photo: Vec<u8>| send(site.request(0, Method::POST, "/poster").body(photo)).await;
    let (results, stored) = (site.results().await, files());
    let photo = [sample(), b"of one visitor".to_vec()].concat();
    let first = poster(photo.clone()).await.success();
    assert_eq!(first.header("cache-control"), "private");
    assert_eq!((site.results().await - results, files() - stored), (1, 1), "one call, and no master");
    assert_eq!(first.png_size(), (300, 400));

    poster(b"no photo".to_vec()).await.assert_refused(415, "not_a_picture", "");
    // Too large to be held by the script.
    assert_eq!(poster([photo, vec![0; 7 << 20]].concat()).await.png_size(), (300, 400));
}

async fn check_private_fonts(site: &Site) {
    site.write("fonts/own.ttf", super::repository_file("examples/image-service/font/watermark.ttf"));
    let manifest = fs::read_to_string(site.cluster.root().join("site/onrush.toml")).unwrap();
    site.write("onrush.toml", manifest.replace(r#"["/fonts/a font.ttf"]"#, r#"["fonts/own.ttf"], language = "de""#));
    site.up().await.success();
    send(site.request(0, Method::GET, "/card/card?title=Private")).await.success();
    for path in ["/fonts/own.ttf", "/%01fonts%01own.ttf", "/%2501fonts%2501own.ttf"] {
        assert_eq!(send(site.request(0, Method::GET, path)).await.status, 404, "{path}");
    }
    site.write("onrush.toml", manifest);
}

async fn check_bad_sources(site: &Site) {
    let mut huge = sample();
    let frame_header = huge.windows(4).position(|bytes| matches!(bytes, [0xff, 0xc0 | 0xc2, 0, 17])).unwrap();
    huge[frame_header + 5..][..4].copy_from_slice(&[20_000_u16.to_be_bytes(), 30_000_u16.to_be_bytes()].concat());
    let heic = [&b"\0\0\0\x18ftypheic\0\0\0\0mif1heic"[..], &[0; 64]].concat();
    for (id, file, status, code, words) in [
        ("huge", huge, 413, "too_large", "megapixels"),
        ("long", animation(100_000), 413, "too_large", "frames"),
        ("cut", sample()[..20_000].to_vec(), 422, "damaged", ""),
        ("phone", heic, 415, "unsupported_format", "HEIC"),
        ("text", b"not a picture at all".to_vec(), 415, "not_a_picture", ""),
        ("empty", Vec::new(), 415, "not_a_picture", "empty"),
    ] {
        site.upload(id, file).await;
        site.get(&format!("w=100/photos/{id}")).await.assert_refused(status, code, words);
    }

    // The client of these tests follows the redirect.
    assert_eq!(site.get("w=100,onerror=redirect/photos/text").await.success().body, "not a picture at all");
    site.get("w=1/cdn-cgi/image/w=1/sample.jpg").await.assert_refused(400, "bad_request", "itself");
    site.get("w=1/moved?to=/cdn-cgi/image/w=1/moved").await.assert_refused(400, "bad_request", "itself");
    site.get("w=1/moved").await.assert_refused(400, "bad_request", "redirects more than");
}

async fn check_many_widths(site: &Site) {
    site.upload("small", site.get("w=150/sample.jpg").await.success().body).await;
    let results = site.results().await;
    let widths = (1..=1_000).map(|width| async move {
        let (found, _) = site.get(&format!("w={width},f=png/photos/small")).await.png_size();
        assert!(found >= width.min(150), "{found} for {width}");
    });
    stream::iter(widths).buffer_unordered(32).count().await;
    let made = site.results().await - results;
    assert!((64..=64 + 14).contains(&made), "{made} results");
    let photo = send(site.request(0, Method::GET, "/photos/small")).await.success().body;
    let banner = site.transform(photo, r#"[{"width": 140, "height": 17, "fit": "cover"}]"#, r#"{"format": "png"}"#);
    assert_eq!(banner.await.png_size(), (140, 17), "the sizes of code are never rounded");
}

async fn check_deploys(site: &Site) {
    site.write("public/fonts/a font.ttf", "wOF2");
    let refused = site.up().await;
    assert!(refused.code != 0 && refused.stderr.contains("is not a TTF"), "{}", refused.stderr);

    site.write("onrush.toml", "[function.web]\nsource = 'web.js'\npictures = true\nstores = ['images']");
    let refused = site.up().await;
    assert!(refused.code != 0 && refused.stderr.contains("env.IMAGES"), "{}", refused.stderr);
}

/// A GIF of one pixel.
fn animation(frames: usize) -> Vec<u8> {
    let screen = b"GIF89a\x01\0\x01\0\x80\0\0\0\0\0\xff\xff\xff";
    let frame = b"\x21\xf9\x04\0\x0a\0\0\0\x2c\0\0\0\0\x01\0\x01\0\0\x02\x02\x44\x01\0";
    [&screen[..], &frame.repeat(frames), b";"].concat()
}
