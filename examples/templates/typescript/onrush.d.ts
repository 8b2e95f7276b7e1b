// The types of Onrush's JavaScript functions, beyond the web APIs of TypeScript's library `WebWorker`.
//
// An entry `my-name` of the manifest is `env.MY_NAME`:
//
//   stores               KVNamespace, and R2Bucket as `env.MY_NAME_BUCKET`
//   calls                Fetcher & Queue
//   workflows            Workflow
//   channels             Channel
//   databases            Database
//   assets               Fetcher, as `env.ASSETS`
//   secrets              string; variables of `environment` keep their names

// Handlers

/** The default export of a function. */
interface ExportedHandler<Env = unknown, Body = unknown> {
  fetch?(request: Request, env: Env, ctx: ExecutionContext): Response | Promise<Response>;
  /** Handles the calls of each `[[schedule]]`. After an exception, the call is retried. */
  scheduled?(controller: ScheduledController, env: Env, ctx: ExecutionContext): unknown;
  /** Handles what functions `send` without a `path`. After an exception, the message is retried. */
  queue?(batch: MessageBatch<Body>, env: Env, ctx: ExecutionContext): unknown;
}

interface ExecutionContext {
  /** Keeps the call running until the promise settles or the `timeout` ends, even if its client has left. */
  waitUntil(promise: Promise<unknown>): void;
  readonly cache: {
    /** Drops the namespace's cached responses that match any item. Unconfirmed nodes catch up later. */
    purge(selection: {
      urls?: (string | URL)[];
      prefixes?: (string | URL)[];
      tags?: string[];
      functions?: string[];
    }): Promise<{ confirmed: string[]; unconfirmed: string[] }>;
  };
  /** Has no effect. */
  passThroughOnException(): void;
  /** Always empty. */
  readonly props: Record<string, unknown>;
}

interface CacheStorage {
  /** The function's cache on this node. Like those of `open`, it has only `match`, `put` and `delete`. */
  readonly default: Cache;
}

interface ScheduledController {
  /** Milliseconds since 1970. Retries have the same time. */
  readonly scheduledTime: number;
  /** Empty for a schedule with `every`. */
  readonly cron: string;
  /** The schedule's name. */
  readonly name: string;
  /** Has the schedule's `method`, `path` and `body`. */
  readonly request: Request;
  /** If the handler then throws, the call becomes a dead letter immediately. */
  noRetry(): void;
}

/** Has exactly one message. */
interface MessageBatch<Body = unknown> {
  /** The function's name. */
  readonly queue: string;
  readonly messages: readonly Message<Body>[];
  ackAll(): void;
  retryAll(options?: { delaySeconds?: number }): void;
}

/** The first `ack` or `retry` decides, even if the handler then throws. */
interface Message<Body = unknown> {
  readonly id: string;
  readonly timestamp: Date;
  /** Counts from 1. */
  readonly attempts: number;
  readonly body: Body;
  ack(): void;
  retry(options?: { delaySeconds?: number }): void;
}

declare module "cloudflare:workers" {
  /** The second argument of handlers. */
  export const env: Record<string, unknown>;
  export function waitUntil(promise: Promise<unknown>): void;
}

/** What a binding throws if Onrush refuses a request. Invalid arguments get a `TypeError` or `RangeError`. */
interface OnrushError extends Error {
  readonly name: "OnrushError";
  /** Such as `too_large` or `overloaded`. */
  readonly code: string;
  readonly status: number;
  /** Whether the request may have taken effect. */
  readonly outcomeUnknown: boolean;
  /** With `overloaded` and `rate_limited`: the seconds after which the request may succeed. */
  readonly retryAfter?: number;
  /** The id of a failed call, as in the logs. */
  readonly invocation?: string;
}

// The shape of Node's own declarations, so that both can be loaded.
declare namespace NodeJS {
  interface ProcessEnv {
    [name: string]: string | undefined;
  }
  interface Process {
    /** The variables and secrets. */
    env: ProcessEnv;
  }
}
declare var process: NodeJS.Process;

type StoredContent = string | ArrayBuffer | ArrayBufferView | Blob | ReadableStream;

// Keys

/** Values of up to 1 MiB. A read sees all earlier writes, on any node. */
interface KVNamespace<Key extends string = string> {
  get: KVReader<Key, "value">;
  /** `metadata` is always null. The `revision` is for conditional writes. */
  getWithMetadata: KVReader<Key, "entry">;
  /** Returns whether the condition held, so that the value was written. */
  put(key: Key, value: KVContent, options: KVNamespacePutOptions & KVCondition): Promise<boolean>;
  put(key: Key, value: KVContent, options?: KVNamespacePutOptions): Promise<void>;
  delete(key: Key, options: { ifRevision: number | null }): Promise<boolean>;
  delete(key: Key): Promise<void>;
  list(options: KVNamespaceListOptions & { values: "text" }): Promise<KVNamespaceListResult<Key, KVListed<string>>>;
  list<Value = unknown>(
    options: KVNamespaceListOptions & { values: "json" },
  ): Promise<KVNamespaceListResult<Key, KVListed<Value>>>;
  list(
    options: KVNamespaceListOptions & { values: "arrayBuffer" },
  ): Promise<KVNamespaceListResult<Key, KVListed<ArrayBuffer>>>;
  list(options?: KVNamespaceListOptions): Promise<KVNamespaceListResult<Key>>;
  /** Adds to a counter atomically, by default 1, and returns the sum. The expiry applies only to a new counter. */
  increment(key: Key, amount?: number, options?: KVNamespacePutOptions): Promise<number>;
  /**
   * Applies up to 100 entries in order, all or none. Returns the sum for each `increment` and true for the others, or
   * null if a condition or a bound fails.
   */
  atomic(entries: KVAtomicEntry<Key>[]): Promise<(true | number)[] | null>;
}

type KVAtomicEntry<Key = string> =
  | ({ put: Key; value: KVContent; expirationTtl?: number } & Partial<KVCondition>)
  | ({ increment: Key; amount?: number; min?: number; max?: number; expirationTtl?: number } & Partial<KVCondition>)
  | ({ delete: Key } & Partial<KVCondition>)
  | ({ check: Key } & KVCondition);

/** With `cacheTtl`, the value may be up to that many seconds old, and most reads need no other node. */
type KVType<Type> = Type | { type: Type; cacheTtl?: number };
type KVTextType = "text" | { type?: "text"; cacheTtl?: number };
type KVResult<Value, Shape> = Shape extends "entry"
  ? { value: Value | null; metadata: null; revision: number | null }
  : Value | null;
type KVListed<Value> = { value: Value; revision: number };
type KVContent = StoredContent | number | boolean | bigint;

/** A missing key has the revision null. */
type KVCondition = { ifAbsent: boolean } | { ifRevision: number | null };

/** A missing key has the value null. */
interface KVReader<Key, Shape> {
  (key: Key, type?: KVTextType): Promise<KVResult<string, Shape>>;
  <Value = unknown>(key: Key, type: KVType<"json">): Promise<KVResult<Value, Shape>>;
  (key: Key, type: KVType<"arrayBuffer">): Promise<KVResult<ArrayBuffer, Shape>>;
  (key: Key, type: KVType<"stream">): Promise<KVResult<ReadableStream<Uint8Array>, Shape>>;
  (keys: Key[], type?: KVTextType): Promise<Map<Key, KVResult<string, Shape>>>;
  <Value = unknown>(keys: Key[], type: KVType<"json">): Promise<Map<Key, KVResult<Value, Shape>>>;
  (keys: Key[], type: KVType<"arrayBuffer">): Promise<Map<Key, KVResult<ArrayBuffer, Shape>>>;
}

interface KVNamespacePutOptions {
  /** Seconds since 1970. */
  expiration?: number;
  /** Seconds from now. */
  expirationTtl?: number;
}

interface KVNamespaceListOptions {
  prefix?: string | null;
  /** Up to 1,000. A page of large values has fewer keys, so check `list_complete`. */
  limit?: number;
  cursor?: string | null;
}

type KVNamespaceListResult<Key extends string = string, Listed = unknown> = {
  keys: ({ name: Key; expiration?: number } & Listed)[];
} & ({ list_complete: true; cursor?: undefined } | { list_complete: false; cursor: string });

// Objects

/** Files of up to 5 GiB. A missing object is null. */
interface R2Bucket {
  head(key: string): Promise<R2Object | null>;
  /** If the condition does not hold, the object has no `body`. */
  get(key: string, options: R2GetOptions & R2Condition): Promise<R2ObjectBody | R2Object | null>;
  get(key: string, options?: R2GetOptions): Promise<R2ObjectBody | null>;
  /** If the condition does not hold, the result is null. */
  put(key: string, value: StoredContent | null, options: R2PutOptions & R2Condition): Promise<R2Object | null>;
  put(key: string, value: StoredContent | null, options?: R2PutOptions): Promise<R2Object>;
  delete(keys: string | string[]): Promise<void>;
  list(options?: R2ListOptions): Promise<R2Objects>;
  /** `url` is a path with a query, which any gateway serves without a token. */
  createSignedUrl(key: string, options?: R2SignOptions): Promise<{ url: string; expires: Date }>;
  createMultipartUpload(key: string, options?: R2MultipartOptions): Promise<R2MultipartUpload>;
  resumeMultipartUpload(key: string, uploadId: string): R2MultipartUpload;
}

type R2MultipartOptions = Pick<R2PutOptions, "httpMetadata" | "customMetadata">;

/** Expires after seven days. */
interface R2MultipartUpload {
  readonly key: string;
  readonly uploadId: string;
  uploadPart(partNumber: number, value: StoredContent): Promise<R2UploadedPart>;
  /** Copies the parts, so the function's `timeout` must allow for their size. */
  complete(parts: R2UploadedPart[]): Promise<R2Object>;
  abort(): Promise<void>;
}

interface R2UploadedPart {
  partNumber: number;
  etag: string;
}

interface R2Object {
  readonly key: string;
  /** Of the whole object, also for a range. */
  readonly size: number;
  /** The SHA-256 of the content, in hex. */
  readonly etag: string;
  /** The same in quotes, for the header `etag`. */
  readonly httpEtag: string;
  /** The same as `etag`. */
  readonly version: string;
  readonly uploaded: Date;
  readonly httpMetadata: R2HTTPMetadata;
  readonly customMetadata: Record<string, string>;
  readonly checksums: { readonly sha256: ArrayBuffer };
  /** The part that `body` has, if a range was requested. */
  readonly range?: { offset: number; length: number };
  readonly storageClass: "Standard";
  /** Sets the headers of `httpMetadata`. */
  writeHttpMetadata(headers: Headers): void;
}

interface R2ObjectBody extends R2Object {
  readonly body: ReadableStream<Uint8Array<ArrayBuffer>>;
  readonly bodyUsed: boolean;
  arrayBuffer(): Promise<ArrayBuffer>;
  bytes(): Promise<Uint8Array<ArrayBuffer>>;
  text(): Promise<string>;
  json<Value = unknown>(): Promise<Value>;
  blob(): Promise<Blob>;
}

interface R2HTTPMetadata {
  contentType?: string;
  contentDisposition?: string;
  contentEncoding?: string;
  cacheControl?: string;
}

interface R2Condition {
  onlyIf: R2Conditional | Headers;
}

/** `*` matches any etag. Dates are compared in whole seconds, and only without the corresponding etag. */
interface R2Conditional {
  etagMatches?: string;
  etagDoesNotMatch?: string;
  uploadedBefore?: Date;
  /** Only for `get`. */
  uploadedAfter?: Date;
}

type R2Range = { offset?: number; length?: number } | { suffix: number };

interface R2GetOptions {
  range?: R2Range | Headers;
}

/** The object is stored only if it matches each checksum, given as bytes or in hex. */
interface R2PutOptions {
  httpMetadata?: R2HTTPMetadata | Headers;
  /** Up to 2 KiB as JSON. */
  customMetadata?: Record<string, string>;
  md5?: string | BufferSource;
  sha1?: string | BufferSource;
  sha256?: string | BufferSource;
  sha512?: string | BufferSource;
  /** Seconds after which the object is deleted. */
  expirationTtl?: number;
}

interface R2ListOptions {
  prefix?: string;
  /** Keys that contain it after the prefix are grouped into `delimitedPrefixes`. */
  delimiter?: string;
  /** Up to 1,000 objects and prefixes. */
  limit?: number;
  cursor?: string;
  startAfter?: string;
  /** By default, objects have only their `contentType`. With more, each takes a request. */
  include?: ("httpMetadata" | "customMetadata")[];
}

type R2Objects = { objects: R2Object[]; delimitedPrefixes: string[] } & (
  | { truncated: false; cursor?: undefined }
  | { truncated: true; cursor: string }
);

interface R2SignOptions {
  /** By default `GET`. */
  method?: "GET" | "PUT";
  /** Seconds for which the URL is valid; by default a day. */
  expiresIn?: number;
  /** For `GET`: the name under which browsers save the object. */
  filename?: string;
  /** For `PUT`: bytes, or text such as `20MB`. */
  maxSize?: number | string;
  /** For `PUT`: a media type, or a pattern such as `image/*`. */
  contentType?: string;
  /** For `PUT`: seconds after which the object is deleted. */
  expirationTtl?: number;
  /** For `PUT`: the URL permits only one upload. */
  once?: boolean;
}

// Functions

interface Fetcher {
  /** Uses only the path and query of the URL, or a path such as `/send`. Follows no redirect. */
  fetch(input: RequestInfo | URL, init?: RequestInit): Promise<Response>;
}

/** Each message is an asynchronous call: for `queue`, or a `POST` to `fetch`. Results have its id. */
interface Queue<Message = unknown> {
  send(message: Message, options?: QueueSendOptions): Promise<{ id: string }>;
  /** Not atomic: if one message is refused, others may have been accepted. */
  sendBatch(
    messages: Iterable<QueueSendOptions & { body: Message }>,
    options?: { delaySeconds?: number },
  ): Promise<{ id: string }[]>;
}

interface QueueSendOptions {
  /** By default `bytes` for binary data, and otherwise `json`. */
  contentType?: "json" | "text" | "bytes";
  /** Up to 14 days. */
  delaySeconds?: number;
  /** Sends the message to the function's `fetch`, with this path and query. */
  path?: string;
  /** For 24 hours, the same key starts no second call. */
  idempotencyKey?: string;
}

// Channels

/** A channel below the listed name; null or "" for that name itself. */
type ChannelPath = string | number | null;

/** A string is sent as it is, and any other value as JSON. */
interface Channel {
  /** The response that hands the client to the gateway: as server-sent events, or as a WebSocket if it asks for one. */
  subscribe(paths: ChannelPath | ChannelPath[], request: Request, options?: ChannelSubscribeOptions): Response;
  /** With `latest`, the channel keeps only this value. */
  publish(path: ChannelPath, value: unknown, options?: { latest?: boolean }): Promise<{ id: string }>;
  /** What a WebSocket has sent, or null for any other request. */
  receive(request: Request): Promise<ChannelEvent | null>;
  /** The response to a received message: any number of messages for its sender. */
  reply(...messages: unknown[]): Response;
  /** The response to a received message that closes its WebSocket. */
  close(code?: number, reason?: string): Response;
}

interface ChannelSubscribeOptions {
  /** The client's first event. */
  initial?: unknown;
  /** Whether the messages of a WebSocket become calls. */
  messages?: boolean;
  /** Comes back with each of those calls. */
  meta?: string;
  headers?: HeadersInit;
}

/** `connection` is the same for all events of one WebSocket. */
type ChannelEvent = { connection: string; meta: string | null } & (
  | { type: "message"; data: string | Uint8Array }
  | { type: "close"; code: number }
);

// Databases

/** PostgreSQL. No connection is held between requests. Failures throw a `DatabaseError`. */
interface Database {
  /** For `neon()` of `@neondatabase/serverless`, and the libraries on it. It contains no credentials. */
  readonly connectionString: string;
  /** One statement, with values for `$1`, `$2` and so on. */
  query<Row = Record<string, unknown>>(text: string, parameters?: readonly SqlValue[]): Promise<QueryResult<Row>>;
  /** All statements or none. */
  transaction(
    statements: readonly (string | readonly [text: string, parameters?: readonly SqlValue[]])[],
    options?: TransactionOptions,
  ): Promise<QueryResult[]>;
}

/** A list is an array or JSON, as the statement expects. Bytes are `bytea`, and other objects but `Date` JSON. */
type SqlValue = string | number | bigint | boolean | null | object;

/** `bigint`, `numeric` and times are strings, so that they stay exact. `bytea` is a `Uint8Array`. */
interface QueryResult<Row = Record<string, unknown>> {
  rows: Row[];
  /** The rows that it returned or changed; null for statements such as `CREATE TABLE`. */
  rowCount: number | null;
  command: string;
  fields: { name: string; dataTypeID: number }[];
}

interface TransactionOptions {
  isolationLevel?: "Serializable" | "RepeatableRead" | "ReadCommitted" | "ReadUncommitted";
  readOnly?: boolean;
  deferrable?: boolean;
}

/** Its `code` is PostgreSQL's where there is one, such as `23505`. */
interface DatabaseError extends OnrushError {
  /** Always Onrush's code, such as `conflict` or `overloaded`. */
  readonly reason: string;
  readonly detail?: string;
  readonly hint?: string;
  readonly table?: string;
  readonly column?: string;
  readonly constraint?: string;
}

// Pictures

/** `env.IMAGES` of a function with `pictures`. Failures throw an `OnrushError`, such as `not_a_picture`. */
interface ImagesBinding {
  input(source: ImageSource): ImageTransformer;
  info(source: ImageSource): Promise<ImageInfo>;
  /** Escapes its values. Other such templates and lists of them nest, and pictures become URLs. */
  svg(strings: TemplateStringsArray, ...values: SvgValue[]): SvgMarkup;
  /** A QR code with its white margin. */
  qr(text: string | URL): ImageTransformer;
}

type ImageSource = ReadableStream | Blob | ArrayBuffer | ArrayBufferView | SvgMarkup | string;

type SvgValue = ImageSource | ImageTransformer | number | false | null | undefined | readonly SvgValue[];

/** Width and height are those of the upright picture. */
interface ImageInfo {
  format: string;
  fileSize: number;
  width: number;
  height: number;
  frames: number;
}

interface SvgMarkup {
  text(): Promise<string>;
}

interface ImageTransformer {
  transform(transform: ImageTransform): ImageTransformer;
  output(options: ImageOutputOptions): Promise<ImageTransformationResult>;
}

/** With `box-center`, the default, a crop has the point as central as it can. `remainder` is as `object-position`. */
interface ImagePoint {
  x?: number;
  y?: number;
  mode?: "box-center" | "remainder";
}

interface ImageTransform {
  width?: number;
  height?: number;
  /** `scale-down`, the default, and `crop` never enlarge. */
  fit?: "scale-down" | "contain" | "cover" | "crop" | "pad" | "squeeze";
  /** What a crop keeps. `x` and `y` are from 0 to 1. */
  gravity?: "auto" | "center" | "left" | "right" | "top" | "bottom" | ImagePoint;
  rotate?: 0 | 90 | 180 | 270;
  flip?: "h" | "v" | "hv";
  trim?: { top?: number; right?: number; bottom?: number; left?: number; width?: number; height?: number };
  /** A CSS colour, for padding and beneath transparent pixels. */
  background?: string;
  blur?: number;
}

interface ImageOutputOptions {
  /** AVIF is answered with WebP. */
  format: "image/jpeg" | "image/png" | "image/webp" | "image/gif" | "image/avif";
  quality?: number;
  background?: string;
  /** With false, an animation gives its first frame. */
  anim?: boolean;
}

/** Its content can be read once. */
interface ImageTransformationResult {
  response(options?: { headers?: HeadersInit }): Response;
  image(): ReadableStream<Uint8Array>;
  contentType(): string;
}

// Workflows

interface Workflow<Params = unknown> {
  create(options?: WorkflowInstanceCreateOptions<Params>): Promise<WorkflowInstance>;
  createBatch(batch: Iterable<WorkflowInstanceCreateOptions<Params>>): Promise<WorkflowInstance[]>;
  /** Takes the `id` of an instance. */
  get(id: string): Promise<WorkflowInstance>;
}

interface WorkflowInstanceCreateOptions<Params = unknown> {
  /** For 24 hours, the same id returns the same run. It is not the instance's `id`, which Onrush chooses. */
  id?: string;
  /** The first step's body, as JSON. */
  params?: Params;
}

interface WorkflowInstance {
  readonly id: string;
  status(): Promise<InstanceStatus>;
  /** Sends the signal `type`, which is kept until the run reaches its step. */
  sendEvent(event: { type: string; payload?: unknown }): Promise<void>;
}

interface InstanceStatus {
  status: "running" | "waiting" | "complete" | "errored" | "terminated";
  /** The last step's response: parsed if it is JSON, and otherwise as text. */
  output?: unknown;
  error?: { name: string; message: string };
}
