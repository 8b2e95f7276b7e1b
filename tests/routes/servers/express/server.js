// Express ignores case and a final slash.
const express = require("express");

const app = express();
const protect = (_request, response) => response.set("x-protected", "1").send("PROTECTED");
app.use((request, _response, next) => {
  // As the middleware method-override does.
  request.method = (request.get("x-http-method-override") ?? request.query._method ?? request.method).toUpperCase();
  next();
});
app.use("/admin", protect);
app.all(["/export", "/u/:id/secret"], protect);
app.get("/report", protect);
app.delete("/items/:id", protect);
app.use((_request, response) => response.send("public"));
app.listen(process.env.PORT, "127.0.0.1");
