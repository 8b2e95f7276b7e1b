import { createServer } from "node:http";
import { handle } from "./app.js";

createServer(handle).listen(process.env.PORT, "127.0.0.1");
