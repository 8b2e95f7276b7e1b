//! External extensions: programs beside the function's own.

use std::time::Duration;

use onrush_process::Config;
use onrush_runtime::Runtime as _;

use super::bench::{Bench, HEAD, wait_until};

/// `ask METHOD PATH HEADER BODY` sends a request to the Extensions API. It sets `status`, `body`, and after a
/// registration `id`.
const API: &str = r#"#!/bin/bash
api=$AWS_LAMBDA_RUNTIME_API
ask() {
  exec 4<>"/dev/tcp/${api%:*}/${api#*:}" || exit 9
  printf '%s /%s HTTP/1.1\r\nhost: x\r\n%s\r\ncontent-length: %d\r\nconnection: close\r\n\r\n%s' "$1" "$2" "$3" "${#4}" "$4" >&4
  local line length=0
  read -r _ status _ <&4
  while IFS= read -r line <&4; do
    line=${line%$'\r'}
    [[ -n $line ]] || break
    case ${line,,} in
      lambda-extension-identifier:*) id=${line#*: } ;;
      content-length:*) length=${line#*: } ;;
    esac
  done
  body=
  ((length == 0)) || IFS= read -r -N "$length" body <&4
  exec 4>&-
}
"#;

#[tokio::test]
async fn an_extension_is_started_and_notified_of_calls_and_of_the_shutdown() {
    let watcher = format!(
        r#"{API}
        ask PUT 2022-07-01/telemetry 'x: y' '{{}}'; echo "telemetry: $status $body"
        ask GET 2020-01-01/extension/event/next 'x: y' ''; echo "unregistered: $status $body"
        # The program is ready long before this.
        read -r -t 0.2 <> <(:)
        ask POST 2020-01-01/extension/register 'lambda-extension-name: watcher' '{{"events":["INVOKE","SHUTDOWN"]}}'
        echo "registered: $status $body"
        while ask GET 2020-01-01/extension/event/next "lambda-extension-identifier: $id" ''; do
          echo "event: $body"
          [[ $body != *SHUTDOWN* ]] || {{ read -r -t 0.1 <> <(:); echo "shutting down"; exit; }}
        done"#
    );
    let program = format!(r#"{HEAD} while next; do reply '"well"'; done"#);
    let files = [("bootstrap", &*program), ("extensions/watcher", &*watcher)];
    let bench = Bench::start(Config::default(), &files, |_| ()).await;
    assert_eq!(bench.get_root().await.unwrap(), "well");
    for words in [
        "telemetry: 202 {\"errorMessage\":\"Telemetry API is not supported\",\"errorType\":\"Telemetry.NotSupported\"}",
        "Extension.MissingExtensionIdentifier",
        "registered: 200 {\"functionName\":\"shop\",\"functionVersion\":\"3\",\"handler\":\"\"}",
        "\"eventType\":\"INVOKE\"",
    ] {
        wait_until(words, || bench.log.contains(words)).await;
    }
    bench.runtime.shut_down().await;
    wait_until("its last line", || bench.log.contains("shutting down")).await;
}

#[tokio::test]
async fn a_process_does_not_start_without_all_its_extensions() {
    let program = format!(r#"{HEAD} while next; do reply '"well"'; done"#);
    let failing = format!(
        r#"{API}
        ask POST 2020-01-01/extension/register 'lambda-extension-name: watcher' '{{"events":[]}}'
        header=$'lambda-extension-function-error-type: Extension.Oops\r\nlambda-extension-identifier: '$id
        ask POST 2020-01-01/extension/init/error "$header" '{{"errorMessage":"no key"}}'"#
    );
    for (extension, timeout_seconds, words) in
        [("#!/bin/sh", 1, "[\"watcher\"] did not ask"), (&*failing, 20, "extension watcher failed: no key")]
    {
        let config = Config { init_timeout: Some(Duration::from_secs(timeout_seconds)), ..Config::default() };
        let files = [("bootstrap", &*program), ("extensions/watcher", extension)];
        let bench = Bench::start(config, &files, |_| ()).await;
        let error = bench.get_root().await.unwrap_err();
        assert!(error.message().contains(words), "{error}");
    }
}
