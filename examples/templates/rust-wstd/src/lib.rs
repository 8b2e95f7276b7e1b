//! A function with `async` and the types of the `http` crate.

use wstd::http::{Body, Error, Method, Request, Response, StatusCode};

#[wstd::http_server]
async fn main(request: Request<Body>) -> Result<Response<Body>, Error> {
    println!("{} {}", request.method(), request.uri().path()); // `onrush logs` shows it
    respond(request).await
}

async fn respond(request: Request<Body>) -> Result<Response<Body>, Error> {
    let response = Response::builder().header("content-type", "text/plain; charset=utf-8");
    let response = match *request.method() {
        Method::GET => response.body(format!("Hello from {{name}} at {}!\n", request.uri().path()).into()),
        // The body is streamed back as it arrives.
        Method::POST => Response::builder().body(request.into_body()),
        _ => response.status(StatusCode::METHOD_NOT_ALLOWED).header("allow", "GET, POST").body(Body::empty()),
    };
    Ok(response?)
}

// `cargo test` runs these on this machine, where WASI's clocks and outgoing requests do not exist.
#[cfg(test)]
mod tests {
    use wstd::runtime::block_on;

    use super::*;

    fn call(method: Method, path: &str, body: &str) -> (StatusCode, String) {
        let request = Request::builder().method(method).uri(path).body(body.into()).unwrap();
        block_on(async {
            let mut response = respond(request).await.unwrap();
            (response.status(), response.body_mut().str_contents().await.unwrap().to_owned())
        })
    }

    #[test]
    fn get_greets() {
        assert_eq!(call(Method::GET, "/there", ""), (StatusCode::OK, "Hello from {{name}} at /there!\n".to_owned()));
    }

    #[test]
    fn post_returns_the_body() {
        assert_eq!(call(Method::POST, "/", "ping"), (StatusCode::OK, "ping".to_owned()));
    }

    #[test]
    fn other_methods_are_refused() {
        assert_eq!(call(Method::DELETE, "/", "").0, StatusCode::METHOD_NOT_ALLOWED);
    }
}
