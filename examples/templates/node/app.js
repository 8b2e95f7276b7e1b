export function handle(request, response) {
  console.log(request.method, request.url);
  const [path] = request.url.split("?");
  // The gateway removes /function/NAME from the path. Links need it again.
  const prefix = request.headers["x-forwarded-prefix"] ?? "";
  if (path === "/") {
    reply(response, 200, { message: "Hello from {{name}}!", next: `${prefix}/hello/world` });
  } else if (path.startsWith("/hello/")) {
    reply(response, 200, { message: `Hello, ${path.slice("/hello/".length)}!` });
  } else {
    reply(response, 404, { message: "not found" });
  }
}

function reply(response, status, body) {
  response.writeHead(status, { "content-type": "application/json" });
  response.end(JSON.stringify(body) + "\n");
}
