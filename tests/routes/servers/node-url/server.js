// Reads the path with the WHATWG URL parser, as the documentation of Node.js shows.
const isProtected = (path) => /^\/admin\/|^\/export$|^\/report$|^\/u\/[^/]+\/secret$/.test(path);

require("node:http")
  .createServer((request, response) => {
    const path = URL.canParse(request.url, "http://host") ? new URL(request.url, "http://host").pathname : "";
    if (isProtected(path)) response.setHeader("x-protected", "1");
    response.end(isProtected(path) ? "PROTECTED" : "public");
  })
  .listen(process.env.PORT, "127.0.0.1");
