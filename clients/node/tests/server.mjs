// `/suite` runs platform.test.mjs. `/STATUS` responds with that status, and a body like an error of the API.

import { execFile } from "node:child_process";
import { createServer } from "node:http";

createServer((request, response) => {
  if (request.url === "/suite") {
    execFile("node", ["tests/platform.test.mjs"], (error, output, errors) => {
      response.writeHead(error ? 500 : 200).end(output + errors);
    });
  } else {
    response.writeHead(Number(request.url.slice(1)) || 404, { location: "/200" });
    response.end('{"code": "not_found", "message": "of the function"}');
  }
}).listen(process.env.PORT, "127.0.0.1");
