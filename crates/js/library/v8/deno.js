// Deno's own API. Its declarations are not installed for the type check.

export const Deno = Reflect.get(globalThis, "Deno");

/** The ports of 127.0.0.1 for calls, and of the node (`src/v8/arguments.rs`). */
export const [callPort, nodePort] = Deno.args.map(Number);
