//! Deploys a function, calls it now and later, and stores its replies. With `onrush dev` running:
//!
//! ```sh
//! cargo run -p onrush-client --example tour -- examples/prebuilt/echo.wasm [API [TOKEN_FILE]]
//! ```

#![allow(clippy::print_stdout, reason = "an example shows its results")]

use std::{error::Error, fs, time::Duration};

use onrush_client::{ApiClient, ClientOptions, Code, ObjectOptions, SignOptions, post, v1::FunctionSpec};

const HOUR: Duration = Duration::from_hours(1);

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let component = fs::read(arguments.next().ok_or("usage: tour COMPONENT [API [TOKEN_FILE]]")?)?;
    let api = arguments.next().unwrap_or_else(|| "127.0.0.1:7070".to_owned());
    let token = arguments.next().map(fs::read_to_string).transpose()?;
    let client = ApiClient::connect(&ClientOptions { token, ..ClientOptions::new(api) }).await?;
    run(&client, component).await
}

pub(crate) async fn run(client: &ApiClient, component: Vec<u8>) -> Result<(), Box<dyn Error>> {
    let spec = FunctionSpec { timeout_ms: 5_000, ..FunctionSpec::default() };
    let deployed = client.deploy("example-echo", component, spec).await?;
    println!("deployed in revision {}", deployed.revision);

    let reply = client.invoke(post("example-echo", "hello")).await?;
    println!("now: {}", String::from_utf8_lossy(&reply.body));

    let call = client.invoke_async(post("example-echo", "hello again")).await?;
    let reply = client.result(&call, Duration::from_secs(30)).await?.reply.ok_or("the call has no reply")?;
    println!("later: {}", String::from_utf8_lossy(&reply.body));

    let replies = client.objects("example")?;
    let key = format!("replies/{call}.txt");
    replies.put(&key, reply.body, ObjectOptions { ttl: Some(HOUR), ..ObjectOptions::default() }).await?;
    println!("download from a gateway: {}", replies.sign(&key, HOUR, &SignOptions::Get).await?.url);
    println!("runs within this hour: {}", client.keys("example")?.add("runs", 1, Some(HOUR)).await?);

    client.remove("example-echo").await?;
    match client.describe("example-echo").await {
        Err(error) if error.code() == Code::NotFound => println!("after its removal: {error}"),
        other => return Err(format!("expected that the function is gone: {other:?}").into()),
    }
    Ok(())
}
