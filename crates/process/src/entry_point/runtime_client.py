"""Calls a Python handler with the events of the Lambda Runtime API, as AWS's managed runtime does."""

from __future__ import annotations

import decimal
import http.client
import importlib
import json
import logging
import os
import sys
import threading
import time
import traceback
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any


class RuntimeApi:
    def __init__(self) -> None:
        self.connection = http.client.HTTPConnection(os.environ["AWS_LAMBDA_RUNTIME_API"])

    def send(self, path: str, body: bytes | None = None) -> tuple[http.client.HTTPMessage, bytes]:
        try:
            return self.exchange(path, body)
        except ConnectionError:
            # The node closes idle connections, and those with a response that is too large.
            self.connection.close()
            return self.exchange(path, body) if body is None else (http.client.HTTPMessage(), b"")

    def fetch_call(self) -> tuple[http.client.HTTPMessage, bytes]:
        """Has no headers if the node is stopping this process."""
        try:
            return self.send("invocation/next")
        except (ConnectionError, http.client.HTTPException):
            return http.client.HTTPMessage(), b""

    def exchange(self, path: str, body: bytes | None) -> tuple[http.client.HTTPMessage, bytes]:
        self.connection.request("GET" if body is None else "POST", "/2018-06-01/runtime/" + path, body)
        response = self.connection.getresponse()
        return response.headers, response.read()


class LambdaContext:
    def __init__(self, headers: http.client.HTTPMessage) -> None:
        self.aws_request_id = headers["lambda-runtime-aws-request-id"]
        self.invoked_function_arn = headers["lambda-runtime-invoked-function-arn"]
        self.function_name = os.environ.get("AWS_LAMBDA_FUNCTION_NAME")
        self.function_version = os.environ.get("AWS_LAMBDA_FUNCTION_VERSION")
        self.memory_limit_in_mb = os.environ.get("AWS_LAMBDA_FUNCTION_MEMORY_SIZE")
        self.log_group_name = os.environ.get("AWS_LAMBDA_LOG_GROUP_NAME")
        self.log_stream_name = os.environ.get("AWS_LAMBDA_LOG_STREAM_NAME")
        self.identity = SimpleNamespace(cognito_identity_id=None, cognito_identity_pool_id=None)
        self.tenant_id = None
        self.client_context = read_client_context(headers["lambda-runtime-client-context"])
        self._deadline_ms = int(headers["lambda-runtime-deadline-ms"])

    def get_remaining_time_in_millis(self) -> int:
        return max(0, self._deadline_ms - int(time.time() * 1000))

    def log(self, text: object) -> None:
        sys.stdout.write(str(text))


def read_client_context(text: str | None) -> SimpleNamespace | None:
    context = json.loads(text or "null")
    if not isinstance(context, dict):
        return None
    client = context.get("client")
    client = SimpleNamespace(**client) if isinstance(client, dict) else None
    return SimpleNamespace(custom=context.get("custom"), env=context.get("env"), client=client)


class PlatformError(Exception):
    """Has the type and the message that Lambda reports, such as Runtime.HandlerNotFound."""


def report(error: BaseException, request_id: str) -> bytes:
    """Prints an error, and returns its document."""
    if isinstance(error, PlatformError):
        kind, message = error.args
        stack = traceback.extract_tb(error.__context__.__traceback__ if error.__context__ else None)
    else:
        kind, message, stack = type(error).__name__, str(error), traceback.extract_tb(error.__traceback__)
    frames = traceback.format_list([frame for frame in stack if not frame.filename.startswith("<")])
    heading = "Traceback (most recent call last):\n" if frames else ""
    sys.stderr.write(f"{heading}{''.join(frames)}[ERROR] {kind}: {message}\n")
    document = {"errorMessage": message, "errorType": kind, "requestId": request_id, "stackTrace": frames}
    return json.dumps(document).encode()


def load_handler() -> Callable[[Any, LambdaContext], Any]:
    module_name, _, name = os.environ["_HANDLER"].rpartition(".")
    try:
        module = importlib.import_module(module_name.replace("/", "."))
    except ImportError as error:
        message = f"Unable to import module '{module_name}': {error}"
        raise PlatformError("Runtime.ImportModuleError", message) from error
    except SyntaxError as error:
        message = f"Syntax error in module '{module_name}': {error}"
        raise PlatformError("Runtime.UserCodeSyntaxError", message) from error
    handler: Callable[[Any, LambdaContext], Any] | None = getattr(module, name, None)
    if handler is None:
        raise PlatformError("Runtime.HandlerNotFound", f"Handler '{name}' missing on module '{module_name}'")
    return handler


def to_json(result: object) -> str:
    """Writes decimals, which DynamoDB returns, as numbers with all their digits. `json` can only write floats."""
    marker = os.urandom(16).hex()

    def mark_decimal(value: object) -> object:
        if not isinstance(value, decimal.Decimal):
            raise TypeError(f"Object of type {type(value).__name__} is not JSON serializable")
        return f"{marker}<{value}>{marker}" if value.is_finite() else float(value)

    return json.dumps(result, default=mark_decimal).replace(f'"{marker}<', "").replace(f'>{marker}"', "")


def encode(result: object) -> bytes:
    try:
        return result if isinstance(result, bytes) else to_json(result).encode()
    except (TypeError, ValueError, ArithmeticError) as error:
        raise PlatformError("Runtime.MarshalError", f"Unable to marshal response: {error}") from error


def serve(handler: Callable[[Any, LambdaContext], Any]) -> None:
    api = RuntimeApi()
    while True:
        headers, event = api.fetch_call()
        request_id = headers["lambda-runtime-aws-request-id"]
        if request_id is None:
            # The node is stopping this process.
            os._exit(0)
        os.environ["_X_AMZN_TRACE_ID"] = headers.get("lambda-runtime-trace-id", "")
        try:
            outcome, body = "response", encode(handler(json.loads(event or b"{}"), LambdaContext(headers)))
        except Exception as error:
            outcome, body = "error", report(error, request_id)
        api.send(f"invocation/{request_id}/{outcome}", body)


def main() -> None:
    # Handlers set only the level, and expect that the root logger prints.
    logging.basicConfig(stream=sys.stdout, format="[%(levelname)s] %(message)s")
    try:
        handler = load_handler()
    except Exception as error:
        RuntimeApi().send("init/error", report(error, ""))
        sys.exit(1)
    for _ in range(int(os.environ.get("AWS_LAMBDA_MAX_CONCURRENCY", "1")) - 1):
        threading.Thread(target=serve, args=[handler], daemon=True).start()
    serve(handler)


if __name__ == "__main__":
    main()
