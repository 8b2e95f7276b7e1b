// What the type check knows of Node.js and of packages, whose own declarations would need npm. Add names as needed.

declare module "node:*";
declare module "@node-rs/argon2";
declare module "bcrypt";
declare module "express";
declare module "jose";
declare module "zod";
declare module "bcryptjs";

declare module "hono" {
  interface Context<Bindings> {
    env: Bindings;
    req: { param(name: string): string; json(): Promise<unknown> };
    text(text: string): Response;
    json(value: unknown): Response;
  }
  export class Hono<Env extends { Bindings: unknown }> {
    get(path: string, handler: (context: Context<Env["Bindings"]>) => Response | Promise<Response>): this;
    post: this["get"];
  }
}

declare const __dirname: string;

declare const process: {
  env: Record<string, string | undefined>;
  argv: string[];
  execArgv: string[];
  exit(code?: number): never;
  on(event: string, listener: (error?: Error) => void): void;
};

declare const Buffer: {
  concat(chunks: Uint8Array[]): Uint8Array;
  from(text: string, encoding: "hex"): Uint8Array;
  from(buffer: ArrayBufferLike, offset: number, length: number): { toString(encoding: "hex"): string };
};
