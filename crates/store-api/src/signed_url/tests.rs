use super::*;

const KEY: UrlKey = UrlKey([1; 32]);

fn grant(action: UrlAction, key: &str) -> UrlGrant {
    let store = StoreName::new("shop".parse().unwrap(), "photos".parse().unwrap());
    let name = ObjectName { store, key: key.parse().unwrap() };
    UrlGrant {
        action,
        name,
        until: 1_000,
        era: 0,
        media_type: None,
        max_bytes: None,
        ttl_seconds: None,
        filename: None,
        nonce: None,
    }
}

fn verify(method: &str, url: &str, now: u64) -> Result<UrlGrant, String> {
    let find_keys =
        |store: &StoreName| if store.name.as_str() == "photos" { vec![UrlKey([2; 32]), KEY] } else { vec![] };
    let uri: Uri = url.parse().unwrap();
    assert!(is_signed(&uri), "{url}");
    let verified = UrlGrant::verify(&method.parse().unwrap(), &uri, |_| now, find_keys);
    verified.map_err(|error| {
        assert_eq!(error.code(), Code::Forbidden, "{error}");
        error.to_string()
    })
}

#[test]
fn a_signed_url_has_a_documented_form() {
    let url = grant(UrlAction::Get, "cats/a b.jpg").sign(&KEY);
    let (unsigned, signature) = url.split_once("&sig=").unwrap();
    assert_eq!(unsigned, "/objects/photos.shop/cats/a%20b.jpg?until=1000");
    // As in the documentation: any language can compute it.
    let mac = Hmac::<Sha256>::new_from_slice(&KEY.0).unwrap().chain_update(format!("GET {unsigned}"));
    assert_eq!(signature, URL_SAFE_NO_PAD.encode(mac.finalize().into_bytes()));
}

#[test]
fn a_url_is_valid_for_its_method_and_in_any_spelling_of_its_path() {
    let upload = UrlGrant {
        media_type: Some("image/*".to_owned()),
        max_bytes: Some(20_000_000),
        ..grant(UrlAction::Put, "ü/(1).jpg")
    };
    let url = upload.sign(&KEY);
    assert!(url.contains("?until=1000&type=image%2F*&max=20000000&sig="), "{url}");
    assert_eq!(verify("PUT", &url, 999), Ok(upload));
    let read = grant(UrlAction::Get, "ü/(1).jpg");
    let url = read.sign(&KEY);
    assert_eq!(verify("HEAD", &url, 999), Ok(read.clone()));
    // A browser does not encode parentheses.
    assert_eq!(verify("GET", &url.replace("%28", "(").replace("%29", ")"), 999), Ok(read));
}

#[test]
fn an_altered_unknown_or_expired_url_is_refused_with_the_reason() {
    let url = UrlGrant { max_bytes: Some(5), ..grant(UrlAction::Put, "a") }.sign(&KEY);
    for (changed, from, to) in [
        ("the key", "/a?", "/b?"),
        ("the store", "photos.shop", "photos.blog"),
        ("a store without keys", "photos.shop", "other.shop"),
        ("a store without a namespace", "photos.shop", "photos"),
        ("the time", "until=1000", "until=2000"),
        ("no time", "until=1000&", ""),
        ("the size", "max=5", "max=50"),
        ("no size", "&max=5", ""),
        ("the type", "&max=5", "&type=text%2Fhtml&max=5"),
        ("the ttl", "&max=5", "&max=5&ttl=9"),
        ("the signature", "&sig=", "&sig=A"),
    ] {
        let altered = url.replacen(from, to, 1);
        assert_ne!(altered, url, "{changed}");
        assert!(verify("PUT", &altered, 0).unwrap_err().contains("altered"), "{changed}");
    }
    for method in ["GET", "HEAD", "POST", "DELETE"] {
        assert!(verify(method, &url, 0).unwrap_err().contains("another method"), "{method}");
    }
    let unknown = verify("PUT", &format!("{url}&utm_source=mail"), 0).unwrap_err();
    assert!(unknown.contains("utm_source"), "{unknown}");
    let expired = verify("PUT", &url, 1_000).unwrap_err();
    assert!(expired.contains("expired at 1970-01-01T00:16:40Z"), "{expired}");
}

#[test]
fn a_path_without_a_signature_belongs_to_the_routes() {
    for path in ["/objects/a.b/c", "/objects/a.b/c?until=1", "/object/a.b/c?sig=1", "/objects?sig=1"] {
        assert!(!is_signed(&path.parse().unwrap()), "{path}");
    }
}

#[test]
fn a_url_that_has_expired_in_its_era_stays_expired_when_the_time_is_set_back() {
    let verify = |url: &str| {
        let latest_seconds = |era| if era == 0 { 5_000 } else { 10 };
        let verified = UrlGrant::verify(&Method::GET, &url.parse().unwrap(), latest_seconds, |_| vec![KEY]);
        verified.map_err(|error| error.to_string())
    };
    let old = grant(UrlAction::Get, "a").sign(&KEY);
    assert!(verify(&old).unwrap_err().contains("expired"));
    assert!(verify(&old.replace("&sig=", "&era=1&sig=")).unwrap_err().contains("altered"));

    let new = UrlGrant { era: 1, ..grant(UrlAction::Get, "a") };
    assert!(new.sign(&KEY).contains("?until=1000&era=1&sig="));
    assert_eq!(verify(&new.sign(&KEY)), Ok(new));
}

#[test]
fn a_download_survives_tracking_parameters_but_no_change_of_its_own() {
    let read = UrlGrant { filename: Some("a.txt".to_owned()), ..grant(UrlAction::Get, "a") };
    let url = read.sign(&KEY);
    for added in ["&fbclid=IwAR2", "&utm_source=mail&type=link&ttl=x", "?utm_source=mail", "&", "&gclid"] {
        assert_eq!(verify("GET", &format!("{url}{added}"), 0).as_ref(), Ok(&read), "{added}");
    }
    assert_eq!(verify("HEAD", &url.replace('?', "?fbclid=1&"), 0), Ok(read));
    for altered in [
        url.replace("a.txt", "a.exe"),
        url.replace("&filename=a.txt", ""),
        format!("{url}&filename=a.exe"),
        format!("{url}&until=2000"),
    ] {
        assert!(verify("GET", &altered, 0).unwrap_err().contains("altered"), "{altered}");
    }
}
