// Makes the connection of each request look like the client's. Most servers take the scheme and the client's address
// from their socket, and would refuse forms that were sent with HTTPS. Only the gateway can set these headers.

const { subscribe } = require("node:diagnostics_channel");

subscribe("http.server.request.start", ({ request, socket }) => {
  const { headers } = request;
  // The gateway sends the requests of a connection one after another.
  socket.encrypted = headers["x-forwarded-proto"] === "https";
  const address = headers["x-onrush-client-address"] ?? headers["x-forwarded-for"]?.split(",").at(-1).trim();
  Object.defineProperty(socket, "remoteAddress", { value: address ?? "127.0.0.1", configurable: true });
});
