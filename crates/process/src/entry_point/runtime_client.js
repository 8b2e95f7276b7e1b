// Calls a Node.js handler with the events of the Lambda Runtime API, as AWS's managed runtime does.

// A block, because `node -e` would make these names global.
{
  const { Buffer } = require("node:buffer");
  const fs = require("node:fs");
  const http = require("node:http");
  const path = require("node:path");
  const { pathToFileURL } = require("node:url");

  const [host, port] = String(process.env.AWS_LAMBDA_RUNTIME_API).split(":");
  const agent = new http.Agent({ keepAlive: true });
  const STREAMING = Symbol.for("aws.lambda.runtime.handler.streaming");

  /** Starts a request. `done` gets its response with the whole body, or null if the connection broke. */
  const open = (method, route, headers = {}) => {
    const options = { host, port, family: 4, agent, method, headers, path: `/2018-06-01/runtime/${route}` };
    const request = http.request(options);
    const done = new Promise((resolve) => {
      request.on("error", () => resolve(null));
      request.on("response", (response) => {
        const chunks = [];
        response.on("data", (chunk) => chunks.push(chunk));
        response.on("close", () => resolve({ headers: response.headers, body: Buffer.concat(chunks).toString() }));
      });
    });
    return { request, done };
  };

  const send = (route, body) => {
    const { request, done } = open(body === undefined ? "GET" : "POST", route);
    request.end(body);
    return done;
  };

  const platformError = (name, message) => Object.assign(new Error(message), { name, stack: `${name}: ${message}` });

  /** Prints an error, and returns its document. */
  const report = (error) => {
    console.error(error?.stack ?? error);
    if (!(error instanceof Error)) {
      return JSON.stringify({ errorType: typeof error, errorMessage: String(error), trace: [] });
    }
    return JSON.stringify({ errorType: error.name, errorMessage: error.message, trace: error.stack?.split("\n") });
  };

  const loadModule = async (base) => {
    const file = [".js", ".mjs", ".cjs"].map((suffix) => base + suffix).find((name) => fs.existsSync(name)) ?? base;
    try {
      return require(file);
    } catch (/** @type {any} */ error) {
      if (!["ERR_REQUIRE_ESM", "ERR_REQUIRE_ASYNC_MODULE"].includes(error?.code)) throw error;
      return import(pathToFileURL(file).href);
    }
  };

  const loadHandler = async () => {
    const setting = process.env._HANDLER;
    const [file, ...names] = path.basename(setting).split(".");
    const module = await loadModule(path.resolve(path.dirname(setting), file)).catch((error) => {
      if (error instanceof SyntaxError) throw platformError("Runtime.UserCodeSyntaxError", error.stack);
      if (!String(error?.code).endsWith("MODULE_NOT_FOUND")) throw error;
      throw platformError("Runtime.ImportModuleError", `Error: ${error.message}`);
    });
    const handler = names.reduce((object, name) => object?.[name], module);
    if (typeof handler === "function") return handler;
    throw platformError("Runtime.HandlerNotFound", `${setting} is undefined or not exported`);
  };

  const createContext = (headers) => ({
    awsRequestId: headers["lambda-runtime-aws-request-id"],
    invokedFunctionArn: headers["lambda-runtime-invoked-function-arn"],
    clientContext: JSON.parse(headers["lambda-runtime-client-context"] ?? "null") ?? undefined,
    functionName: process.env.AWS_LAMBDA_FUNCTION_NAME,
    functionVersion: process.env.AWS_LAMBDA_FUNCTION_VERSION,
    memoryLimitInMB: process.env.AWS_LAMBDA_FUNCTION_MEMORY_SIZE,
    logGroupName: process.env.AWS_LAMBDA_LOG_GROUP_NAME,
    logStreamName: process.env.AWS_LAMBDA_LOG_STREAM_NAME,
    callbackWaitsForEmptyEventLoop: true,
    getRemainingTimeInMillis: () => Number(headers["lambda-runtime-deadline-ms"]) - Date.now(),
  });

  /** Ends each running call with null, as Lambda does when a handler has nothing left to wait for. */
  const unfinished = new Set();
  process.on("beforeExit", () => {
    for (const finish of unfinished) finish();
  });

  /** A handler ends by its promise, its callback or its context. */
  const callBuffered = (handler, event, context) => {
    let finish;
    const result = new Promise((resolve, reject) => {
      const done = (error, value) => (error === undefined || error === null ? resolve(value) : reject(error));
      finish = resolve;
      unfinished.add(finish);
      const returned = handler(event, Object.assign(context, { done, succeed: resolve, fail: reject }), done);
      if (typeof returned?.then === "function") returned.then(resolve, reject);
    });
    return result.finally(() => unfinished.delete(finish));
  };

  const callStreaming = async (handler, event, context, route) => {
    const { request, done } = open("POST", `${route}/response`, {
      "lambda-runtime-function-response-mode": "streaming",
      "content-type": "application/octet-stream",
      "transfer-encoding": "chunked",
      trailer: "lambda-runtime-function-error-type, lambda-runtime-function-error-body",
    });
    request.setContentType = (type) => request.setHeader("content-type", type);
    try {
      await handler(event, request, context);
    } catch (error) {
      request.addTrailers({
        "lambda-runtime-function-error-type": "Unhandled",
        "lambda-runtime-function-error-body": Buffer.from(report(error)).toString("base64"),
      });
      request.end();
    }
    await done;
  };

  /** The routes of the running calls. */
  const running = new Set();
  let isFailing = false;

  const failAll = (error) => {
    const document = report(error);
    Promise.all([...running].map((route) => send(`${route}/error`, document))).then(() => process.exit(128));
    running.clear();
    isFailing = true;
  };
  process.on("uncaughtException", failAll);
  process.on("unhandledRejection", (error) =>
    failAll(platformError("Runtime.UnhandledPromiseRejection", error?.stack ?? String(error))),
  );

  const serve = async (handler) => {
    while (!isFailing) {
      const call = (await send("invocation/next")) ?? (await send("invocation/next"));
      const id = call?.headers["lambda-runtime-aws-request-id"];
      // The node is stopping this process.
      if (!id) process.exit(0);
      const route = `invocation/${id}`;
      process.env._X_AMZN_TRACE_ID = call.headers["lambda-runtime-trace-id"] ?? "";
      running.add(route);
      try {
        const event = JSON.parse(call.body || "{}");
        const context = createContext(call.headers);
        if (handler[STREAMING]) await callStreaming(handler, event, context, route);
        else await send(`${route}/response`, JSON.stringify(await callBuffered(handler, event, context)) ?? "null");
      } catch (error) {
        await send(`${route}/error`, report(error));
      }
      running.delete(route);
    }
  };

  globalThis.awslambda = {
    streamifyResponse: (handler) => Object.assign(handler, { [STREAMING]: "response" }),
    HttpResponseStream: {
      from(stream, head) {
        stream.setContentType("application/vnd.awslambda.http-integration-response");
        stream.write(Buffer.concat([Buffer.from(JSON.stringify(head)), Buffer.alloc(8)]));
        return stream;
      },
    },
  };

  // Child processes would inherit `-e` with this script.
  process.execArgv = [];
  loadHandler().then(
    (handler) => Array.from({ length: Number(process.env.AWS_LAMBDA_MAX_CONCURRENCY ?? 1) }, () => serve(handler)),
    (error) => send("init/error", report(error)).then(() => process.exit(1)),
  );
}
