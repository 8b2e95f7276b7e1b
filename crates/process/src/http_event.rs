//! Converts HTTP requests to events, and replies to HTTP responses: payload format 2.0 of Lambda function URLs.
//! <https://docs.aws.amazon.com/lambda/latest/dg/urls-invocation.html>

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header, request};
use onrush_invoke::Body;
use onrush_types::InvocationId;
use serde_json::{Map, Value, json};

/// The event for a request.
pub(crate) fn from_request(
    parts: &request::Parts,
    body: &Bytes,
    id: InvocationId,
    function: &str,
    now_ms: u64,
) -> Bytes {
    let text = |name: HeaderName| parts.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let domain = text(header::HOST);
    let path = parts.uri.path();
    let mut event = json!({
        "version": "2.0",
        "routeKey": "$default",
        "rawPath": path,
        "rawQueryString": parts.uri.query().unwrap_or_default(),
        "headers": headers(&parts.headers),
        "requestContext": {
            "accountId": "anonymous",
            "apiId": function,
            "domainName": domain,
            "domainPrefix": domain.split('.').next().unwrap_or_default(),
            "http": {
                "method": parts.method.as_str(),
                "path": path,
                "protocol": format!("{:?}", parts.version),
                "sourceIp": source_address(&parts.headers),
                "userAgent": text(header::USER_AGENT),
            },
            "requestId": id.to_string(),
            "routeKey": "$default",
            "stage": "$default",
            "time": onrush_lambda::format_request_time(now_ms),
            "timeEpoch": now_ms,
        },
        "isBase64Encoded": false,
    });
    if let Some(cookies) = event.pointer("/headers/cookie").and_then(Value::as_str) {
        // Some clients leave out the space between cookies.
        event["cookies"] = cookies.split(';').map(str::trim).filter(|cookie| !cookie.is_empty()).collect();
    }
    let query = query(parts.uri.query().unwrap_or_default());
    if !query.is_empty() {
        event["queryStringParameters"] = Value::Object(query);
    }
    if !body.is_empty() {
        match std::str::from_utf8(body).ok().filter(|_| is_text(text(header::CONTENT_TYPE))) {
            Some(body) => event["body"] = body.into(),
            None => {
                event["body"] = STANDARD.encode(body).into();
                event["isBase64Encoded"] = true.into();
            }
        }
    }
    event.to_string().into()
}

/// The client's address. Behind trusted proxies, the gateway names it; the list in `x-forwarded-for` may begin with an
/// address that the client has made up. Calls without a client come from this host: some libraries refuse events
/// without an address.
fn source_address(headers: &HeaderMap) -> &str {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    let address = text("x-onrush-client-address").or_else(|| text("x-forwarded-for")?.split(',').next());
    address.map(str::trim).filter(|address| !address.is_empty()).unwrap_or("127.0.0.1")
}

/// Headers by lower-case name. Several values are joined.
fn headers(headers: &HeaderMap) -> Map<String, Value> {
    let joined = headers.keys().map(|name| {
        let values: Vec<_> =
            headers.get_all(name).iter().map(|value| String::from_utf8_lossy(value.as_bytes())).collect();
        (name.as_str().to_owned(), values.join(if name == header::COOKIE { "; " } else { "," }).into())
    });
    joined.collect()
}

/// Query parameters by name. Several values are joined.
fn query(query: &str) -> Map<String, Value> {
    let mut parameters = Map::new();
    for (name, value) in form_urlencoded::parse(query.as_bytes()) {
        match parameters.get_mut(&*name) {
            Some(Value::String(known)) => {
                known.push(',');
                known.push_str(&value);
            }
            _ => {
                parameters.insert(name.into_owned(), value.into());
            }
        }
    }
    parameters
}

/// Whether a body is sent as text rather than in base64. Lambda encodes forms, too.
fn is_text(content_type: &str) -> bool {
    let kind = content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    kind.starts_with("text/")
        || ["application/json", "application/javascript", "application/xml"].contains(&kind.as_str())
        || kind.ends_with("+json")
        || kind.ends_with("+xml")
}

/// Maximum number of headers in a reply. [`HeaderMap`] panics at its capacity, and gateways add headers of their own.
/// No client accepts that many.
pub(crate) const MAX_HEADERS: usize = 1_000;

/// The response for a function's reply. An object with a `statusCode` describes the response, any other reply is its
/// body.
///
/// # Errors
/// Why the reply is invalid.
pub(crate) fn to_response(payload: Bytes) -> Result<http::Response<Body>, String> {
    let mut response = http::Response::new(Body::empty());
    let json = HeaderValue::from_static("application/json");
    response.headers_mut().insert(header::CONTENT_TYPE, json);
    let Ok(value) = serde_json::from_slice::<Value>(&payload) else {
        *response.body_mut() = Body::whole(payload);
        return Ok(response);
    };
    if value.get("statusCode").and_then(status).is_none() {
        *response.body_mut() = match value {
            Value::String(text) => Body::whole(text),
            _ => Body::whole(payload),
        };
        return Ok(response);
    }
    let (mut head, _) = response.into_parts();
    apply_head(&value, &mut head)?;
    let mut response = http::Response::from_parts(head, Body::empty());
    let is_encoded = value.get("isBase64Encoded").and_then(Value::as_bool).unwrap_or(false);
    *response.body_mut() = match value.get("body") {
        None | Some(Value::Null) => Body::empty(),
        Some(Value::String(text)) if is_encoded => Body::whole(decode(text)?),
        Some(Value::String(text)) => Body::whole(text.clone()),
        Some(other) => Body::whole(other.to_string()),
    };
    Ok(response)
}

/// Decodes base64. Some encoders wrap lines, such as Python's `encodebytes`.
fn decode(text: &str) -> Result<Vec<u8>, String> {
    let decoded = STANDARD.decode(text).or_else(|_| STANDARD.decode(text.replace(['\r', '\n'], "")));
    decoded.map_err(|error| format!("has isBase64Encoded, but its body is not base64: {error}"))
}

/// Applies the status, headers and cookies of a reply to the head of a response.
///
/// # Errors
/// The reply has too many headers, or one that cannot be sent. Values are not quoted, because they may be secret.
pub(crate) fn apply_head(value: &Value, head: &mut http::response::Parts) -> Result<(), String> {
    if let Some(status) = value.get("statusCode").and_then(status) {
        head.status = status;
    }

    let mut headers = read_headers(value, "headers")?;
    // As in API Gateway, a header that is in both fields has the values of the second.
    headers.extend(read_headers(value, "multiValueHeaders")?);
    append_values(&mut headers, &header::SET_COOKIE, &value["cookies"])?;
    if headers.len() > MAX_HEADERS {
        return Err(format!("has more than {MAX_HEADERS} headers"));
    }
    head.headers.extend(headers);
    Ok(())
}

fn read_headers(reply: &Value, field: &str) -> Result<HeaderMap, String> {
    let mut headers = HeaderMap::new();
    let fields = match &reply[field] {
        Value::Object(fields) => fields,
        Value::Null => return Ok(headers),
        // PHP and Lua encode an empty map as a list.
        Value::Array(items) if items.is_empty() => return Ok(headers),
        _ => return Err(format!("has {field} that are not an object of names and values")),
    };
    for (name, values) in fields {
        let invalid = |_| format!("has a header with the invalid name {:?}", name.chars().take(64).collect::<String>());
        append_values(&mut headers, &name.parse().map_err(invalid)?, values)?;
    }
    Ok(headers)
}

/// Appends one value or a list of them. `null` stands for no value.
fn append_values(headers: &mut HeaderMap, name: &HeaderName, values: &Value) -> Result<(), String> {
    let values = values.as_array().map_or(std::slice::from_ref(values), Vec::as_slice);
    for value in values.iter().filter(|value| !value.is_null()) {
        if headers.len() >= MAX_HEADERS {
            return Err(format!("has more than {MAX_HEADERS} headers"));
        }
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let invalid = |_| format!("has a line break or another control character in the header {name}; remove it");
        headers.append(name, HeaderValue::from_bytes(text.as_bytes()).map_err(invalid)?);
    }
    Ok(())
}

fn status(value: &Value) -> Option<StatusCode> {
    let number = value.as_u64().or_else(|| value.as_str()?.parse().ok())?;
    StatusCode::from_u16(u16::try_from(number).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(request: http::request::Builder, body: &'static str) -> Value {
        let (parts, body) = request.body(Bytes::from_static(body.as_bytes())).unwrap().into_parts();
        let event = from_request(&parts, &body, InvocationId::new(), "shop", 1_797_486_816_000);
        serde_json::from_slice(&event).unwrap()
    }

    #[test]
    fn a_request_becomes_an_event_of_format_2() {
        let request = http::Request::post("http://shop.example/a%2Fb?x=1&y=a+b&x=2")
            .header("host", "shop.example")
            .header("cookie", "a=1; b=2")
            .header("x-many", "1")
            .header("x-many", "2")
            .header("content-type", "application/json")
            .header("x-forwarded-for", "192.0.2.7, 10.0.0.1");
        let event = event(request, "{}");
        assert_eq!((&event["rawPath"], &event["rawQueryString"]), (&json!("/a%2Fb"), &json!("x=1&y=a+b&x=2")));
        assert_eq!(event["queryStringParameters"], json!({ "x": "1,2", "y": "a b" }));
        assert_eq!(event["cookies"], json!(["a=1", "b=2"]));
        assert_eq!((&event["headers"]["x-many"], &event["headers"]["cookie"]), (&json!("1,2"), &json!("a=1; b=2")));
        assert_eq!((&event["body"], &event["isBase64Encoded"]), (&json!("{}"), &json!(false)));
        let context = &event["requestContext"];
        assert_eq!((&context["http"]["method"], &context["http"]["sourceIp"]), (&json!("POST"), &json!("192.0.2.7")));
        assert_eq!(context["time"], json!("17/Dec/2026:05:53:36 +0000"));
    }

    #[test]
    fn the_source_is_the_client_and_always_an_address() {
        let source = |headers: &[(&str, &str)]| {
            let request = http::Request::get("/");
            let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
            event(request, "")["requestContext"]["http"]["sourceIp"].as_str().unwrap().to_owned()
        };
        let chain = ("x-forwarded-for", "10.9.9.9, 203.0.113.9, 10.0.0.1");
        assert_eq!(source(&[chain, ("x-onrush-client-address", "203.0.113.9")]), "203.0.113.9");
        assert_eq!(source(&[("x-forwarded-for", "192.0.2.7")]), "192.0.2.7");
        assert_eq!(source(&[]), "127.0.0.1");
    }

    #[test]
    fn cookies_may_follow_each_other_without_a_space() {
        let event = event(http::Request::get("/").header("cookie", "a=1;b=2; c=3;"), "");
        assert_eq!(event["cookies"], json!(["a=1", "b=2", "c=3"]));
    }

    #[test]
    fn cookies_of_several_fields_and_with_other_letters_are_kept() {
        let event = event(http::Request::get("/").header("cookie", "a=1").header("cookie", "city=Köln".as_bytes()), "");
        assert_eq!(
            (&event["cookies"], &event["headers"]["cookie"]),
            (&json!(["a=1", "city=Köln"]), &json!("a=1; city=Köln"))
        );
    }

    #[test]
    fn a_header_of_a_reply_is_sent_or_makes_the_reply_invalid() {
        let reply = |mut fields: Value| {
            fields["statusCode"] = 200.into();
            to_response(fields.to_string().into())
        };
        for (fields, cause) in [
            (json!({ "headers": { "X-Token": "secret\n" } }), "header x-token"),
            (json!({ "headers": { "X Token": "secret" } }), "invalid name \"X Token\""),
            (json!({ "headers": [["a", "secret"]] }), "not an object"),
            (json!({ "cookies": ["a=secret\r\n"] }), "header set-cookie"),
        ] {
            let why = reply(fields).unwrap_err();
            assert!(why.contains(cause) && !why.contains("secret"), "{why}");
        }
        assert!(reply(json!({ "headers": [], "cookies": null })).is_ok());

        let fields = json!({
            "headers": { "Link": "a", "link": "b", "x-none": null, "x-both": "1" },
            "multiValueHeaders": { "x-both": ["1", "2"] },
            "cookies": "a=1",
        });
        let response = reply(fields).unwrap();
        let counts =
            ["link", "x-none", "x-both", "set-cookie"].map(|name| response.headers().get_all(name).iter().count());
        assert_eq!(counts, [2, 0, 2, 1]);
    }

    #[test]
    fn a_body_that_is_not_text_is_encoded() {
        let form = http::Request::post("/").header("content-type", "application/x-www-form-urlencoded");
        let event = event(form, "a=1");
        assert_eq!((&event["body"], &event["isBase64Encoded"]), (&json!("YT0x"), &json!(true)));
        assert!(event.get("queryStringParameters").is_none() && event.get("cookies").is_none());
    }

    async fn response(payload: &'static str) -> (u16, HeaderMap, String) {
        let (parts, body) = to_response(Bytes::from_static(payload.as_bytes())).unwrap().into_parts();
        let body = body.collect(1 << 20).await.unwrap();
        (parts.status.as_u16(), parts.headers, String::from_utf8(body.to_vec()).unwrap())
    }

    #[tokio::test]
    async fn a_reply_with_a_status_describes_the_response() {
        let payload = r#"{"statusCode":201,"headers":{"X-A":"b","n":1},"cookies":["a=1","b=2"],"body":"aGk=","isBase64Encoded":true}"#;
        let (status, headers, body) = response(payload).await;
        assert_eq!((status, body.as_str()), (201, "hi"));
        assert!(headers["x-a"] == "b" && headers["n"] == "1");
        assert_eq!(headers.get_all("set-cookie").iter().count(), 2);
        assert_eq!(headers["content-type"], "application/json");
    }

    #[tokio::test]
    async fn an_encoded_body_may_have_line_breaks_but_no_other_errors() {
        let reply = |body: &str| {
            let payload = json!({ "statusCode": 200, "isBase64Encoded": true, "body": body });
            to_response(payload.to_string().into())
        };
        for body in ["aGVsbG8=", "aGVs\nbG8=\n", "aGVs\r\nbG8="] {
            assert_eq!(reply(body).unwrap().into_body().collect(100).await.unwrap(), "hello", "{body:?}");
        }
        for body in ["hello!", "aGVsbG8", "aGVs bG8="] {
            let why = reply(body).unwrap_err();
            assert!(why.contains("not base64"), "{body:?}: {why}");
        }
    }

    #[test]
    fn a_reply_with_too_many_headers_is_invalid() {
        let names: Vec<_> = (0..40_000).map(|number| format!("\"a{number}\":1")).collect();
        let cookies = vec!["\"a=1\""; 40_000];
        for many in [format!("\"headers\":{{{}}}", names.join(",")), format!("\"cookies\":[{}]", cookies.join(","))] {
            let why = to_response(format!("{{\"statusCode\":200,{many}}}").into()).unwrap_err();
            assert!(why.contains("headers"), "{why}");
        }
    }

    #[tokio::test]
    async fn any_other_reply_is_the_body() {
        for (payload, expected) in [(r#""hello""#, "hello"), ("[1, 2]", "[1, 2]"), (r#"{"a":1}"#, r#"{"a":1}"#)] {
            let (status, _, body) = response(payload).await;
            assert_eq!((status, body.as_str()), (200, expected));
        }
    }
}
