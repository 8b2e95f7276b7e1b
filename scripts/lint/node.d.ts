// What the type check knows of Node.js and of packages, whose own declarations would need npm. Add names as needed.

declare module "node:*";
declare module "express";

declare const process: {
  env: Record<string, string | undefined>;
  argv: string[];
  execArgv: string[];
  exit(code?: number): never;
  on(event: string, listener: (error?: Error) => void): void;
};
