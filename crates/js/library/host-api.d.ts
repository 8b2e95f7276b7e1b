// What the engine (`../engine`) offers to the library.

/** Names and values in turn. Names are in lower case, and each character of a value is one byte. */
export type HeaderList = string[];

/** Called once from the event loop, with a message or with the value. */
export type Completion<T> = (error: string | undefined, value: T) => void;

/** href, origin, protocol, username, password, host, hostname, port, pathname, search, hash */
export type UrlParts = string[];

/** What a run before the snapshot has asked for, and has got only a stand-in of. */
export type Taint = "time" | "randomness" | "timer" | "request" | "secret";

export type Bytes = Uint8Array<ArrayBuffer>;

/** The store of each `AsyncLocalStorage`. */
export type AsyncContext = Map<symbol, unknown> | undefined;

/** Gets a token of HTML, and returns its edits: the name of a method of lol_html, and two arguments. */
export type TokenVisitor = (rule: number, kind: string, offset: number, fields: string[]) => [string, string, string][];

export interface Host {
  // ambient.rs. Before the snapshot, all but `print` and `taint` taint the run.
  taint(): Taint | undefined;
  /** Milliseconds from an arbitrary start. */
  monotonicTime(): number;
  random(): number;
  /** Cryptographically secure. */
  randomBytes(length: number): Bytes;
  /** An environment variable that is not in the snapshot. */
  variable(name: string): string | undefined;
  /** Writes a line to the function's log. */
  print(text: string, isError: boolean): void;

  // async_context.rs. A promise callback or microtask runs in the context in which it was registered.
  asyncContext(): AsyncContext;
  /** Returns the previous one. */
  swapAsyncContext(context: AsyncContext): AsyncContext;

  // event_loop.rs
  startTimer(milliseconds: number, callback: () => void): number;
  cancelTimer(id: number): void;
  /** Ends the event loop. Pending timers and I/O are dropped, and unfinished bodies are aborted. */
  finishCall(): void;

  // call.rs and http.rs. Bodies and exchanges are handles. Hop-by-hop headers, and `host`, are not received or sent.
  requestHeaders(): HeaderList;
  openRequestBody(): number;
  /** Sends a complete response, and sets its `content-length` unless the body is null. */
  respond(status: number, headers: HeaderList, body: string | Uint8Array | null): void;
  /** Sends the head, and returns the body for `write`. */
  startResponse(status: number, headers: HeaderList): number;
  /** Fails the call with `function_failed`, unless it has a response. The caller sees the message. */
  failCall(message: string): void;
  /** The body must be finished, also if it is empty. Without `content-length`, it is sent in chunks. */
  startRequest(method: string, url: string, headers: HeaderList): [exchange: number, body: number];
  awaitResponse(exchange: number, done: Completion<[status: number, headers: HeaderList, body: number]>): void;
  /**
   * A request below the node's own `$ONRUSH_STATE_URL`. The node copies the body, so it must be small. Resolves to the
   * result of `convert`, which with `isText` gets the body as a string, and no headers.
   */
  requestState<Result>(
    method: string,
    path: string,
    headers: HeaderList,
    body: Uint8Array | null,
    convert: (status: number, body: never, headers: HeaderList) => Result,
    isText: boolean,
  ): Promise<Result>;
  /** Null is the end, which also closes the handle. */
  read(body: number, done: Completion<Bytes | null>): void;
  /** One write at a time for each body. */
  write(body: number, bytes: Uint8Array, done: Completion<null>): void;
  /** False if the handle is closed, or the body does not have its `content-length`. */
  finishBody(body: number): boolean;
  /** Cancels an exchange or a body. Its pending operations fail. */
  close(handle: number): void;

  // encoding.rs
  /** UTF-8. Lone surrogates become U+FFFD. */
  encodeText(text: string): Bytes;
  /** UTF-8, with replacement characters. A byte order mark is kept. */
  decodeText(bytes: Uint8Array): string;
  encodingName(label: string): string | undefined;
  /** The decoder returns undefined for malformed input if that is fatal, and starts anew after the last input. */
  newDecoder(
    label: string,
    isFatal: boolean,
    keepsBom: boolean,
  ): (bytes: Uint8Array, isLast: boolean) => string | undefined;

  // url.rs
  parseUrl(input: string, base: string | undefined): UrlParts | undefined;
  /** Applies the setter of a part other than `href` and `origin`. */
  updateUrl(href: string, part: string, value: string): UrlParts | undefined;

  // compression.rs. Both functions throw a TypeError for bad input.
  newCodec(format: string, compresses: boolean): (bytes: Uint8Array, isLast: boolean) => Bytes;

  // html.rs. A rule without a selector is for the whole document. Throws a TypeError for bad input.
  rewriteHtml(
    input: Uint8Array,
    charset: string,
    rules: [selector: string | undefined, kinds: string[]][],
    visit: TokenVisitor,
  ): Bytes;

  // crypto.rs
  crypto: import("./web/crypto/primitives").Primitives;

  // intl.rs
  /** The text of a table; `intl/layout.js` has their order. */
  localeTable(position: number): string;
  /** The name may have any case. Times and offsets are in seconds. */
  openTimeZone(name: string): [name: string, offsetAt: (time: number) => number] | undefined;
  /** The number is `digits`, such as "1.50", times ten to the power of the exponent of a compact notation. */
  pluralCategory(language: string, isOrdinal: boolean, digits: string, exponent: number): string | undefined;
  pluralCategories(language: string, isOrdinal: boolean): string[];

  // initialize.rs
  /** Whether the top level's time is up. */
  isStopping(): boolean;
  /** Removes what was printed before the snapshot. */
  takeOutput(): string;
  /** Refuses the program. */
  refuse(reason: string): never;

  // interpreter.rs
  promiseState(promise: Promise<unknown>): ["pending" | "fulfilled" | "rejected", unknown];

  // modules.rs
  /** Compiles an ES module of the program, and the modules that it imports statically. */
  compileModule(name: string): void;
  /** Evaluates a function expression in sloppy mode. */
  compileFunction(name: string, source: string): (...parameters: unknown[]) => void;
  /** Evaluates an ES module and runs all microtasks. Undefined if its top level still waits. */
  importNow(name: string): Record<string, unknown> | undefined;
}
