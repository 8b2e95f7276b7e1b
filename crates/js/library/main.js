// The library's entry points, which the engine calls by name.

import "./globals.js";

export { abandonCall, serve, throwStateFailure } from "./runtime/call.js";
export { loadProgram } from "./runtime/load.js";
export { resolveImport, takeModuleSource } from "./runtime/modules.js";
export { reportUncaught, trackRejection } from "./runtime/uncaught.js";
