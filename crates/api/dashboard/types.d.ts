// Types for the JSDoc comments; this file is not served. The documents are those of `../src/views.rs`.

type Child = Node | string | number | null | undefined | false | Child[];

/** What a page is opened with. `#/functions/a.b?x=1` has the argument `a.b`. `signal` aborts when the page is left. */
interface PageContext {
  argument: string;
  query: URLSearchParams;
  signal: AbortSignal;
}

/** `minor` columns are hidden on narrow screens. */
interface Column<Row> {
  title: string;
  cell: (row: Row) => Child;
  class?: string;
}

/** A question before a change. With `typed`, the user has to type that text. */
interface Question {
  title: string;
  text: string;
  typed?: string;
}

interface CallNumbers {
  calls_per_s: number | null;
  errors_per_s: number | null;
  refusals_per_s: number | null;
  unserved_per_s?: number | null;
  p50_ms: number | null;
  p99_ms: number | null;
}
interface FunctionStats extends CallNumbers {
  name: string;
  last_error_ms: number | null;
  usage?: FunctionUsage;
}
interface FunctionUsage {
  cores: number;
  memory_bytes: number;
  running_calls: number;
  oldest_call_ms: number;
}
interface NodeStats extends CallNumbers {
  name: string;
  state: string;
  leader: boolean;
  load: number | null;
}
interface Stats {
  at_ms: number;
  cluster: CallNumbers;
  nodes: NodeStats[];
  functions: FunctionStats[];
  functions_omitted: number;
  missing_nodes: string[];
  wanted_workers: number;
  held_connections?: { total: number; functions: Record<string, number> };
  start_failures: { function: string; node: string; why: string }[];
}

interface ClusterNode {
  id: number;
  name: string;
  api: string | null;
  gateway: string | null;
  alive: boolean;
  ready: boolean;
  voter: boolean;
  leader: boolean;
  draining: boolean;
  cordoned: boolean;
  roles: string[];
  zone: string | null;
  version: string;
  may_stop: boolean;
  stop_blockers: string[];
  clock_offset_ms: number | null;
}
interface ClusterGroup {
  name: string;
  leader: number | null;
  voters: number[];
  quorum: boolean;
  lag: number;
}
interface Cluster {
  revision: number;
  quorum: boolean;
  level: number;
  answered_by: number;
  nodes: ClusterNode[];
  groups: ClusterGroup[];
  objects_missing_copies: number | null;
  objects_lost?: number | null;
  warnings?: string[];
  certificates?: Certificate[];
}
interface Certificate {
  host: string;
  reason?: string | null;
  state: string;
  expires_ms: number | null;
  error: string | null;
  retry_ms: number | null;
}
interface Day {
  start_ms: number;
  interval_ms: number;
  functions: (Named & Record<"calls" | "errors" | "refusals", number[]>)[];
  missing_nodes: string[];
}

type Period = { sinceMs: number; untilMs: number };
type Layer = { name: string; tone: string; counts: number[] };
type Phase = { name: string; detail: string; startMs: number; ms: number };

type UsageCounts = Record<
  "calls" | "failed" | "refused" | "cpu_seconds" | "bytes_sent" | "from_files" | "from_cache",
  number
>;
type UsageRow = UsageCounts & { start?: string; namespace: string; function: string };

interface Usage {
  since_ms: number;
  until_ms: number;
  rows: UsageRow[];
  core_hours_present: number | null;
  core_hours_used: number | null;
  missing_nodes: string[];
}

interface CallSample {
  id: string;
  version: number;
  node: string;
  ended_ms: number;
  method: string;
  path: string;
  outcome: string;
  duration_ms: number;
  queued_ms: number;
  steps: { kind: string; detail: string; start_ms: number; duration_ms: number; outcome: string }[];
  further_steps: number;
  further_steps_ms: number;
}

type CallSamples = { slowest: CallSample[]; failed: CallSample[]; missing_nodes: string[] };

interface RouteStats {
  start_ms: number;
  interval_ms: number;
  requests: Record<string, number[]>;
  routes: RouteTotals[];
  top: Record<string, { route: string; value: string; requests: number }[]>;
  truncated: boolean;
  missing_nodes: string[];
}
interface RouteTotals extends Named {
  requests: Record<string, number>;
  cache: Record<string, number>;
}

/** A sentence of the overview's headline. It `isUrgent` if it is still going on. */
interface Finding {
  text: string;
  href: string;
  isUrgent?: boolean;
}
interface Span {
  fromMs: number;
  toMs: number;
}

/** `sinceMs` is when the page first saw it. It `isOlder` if it was there when the page began to watch. */
interface Problem {
  text: string;
  href: string;
  namespace?: string;
  sinceMs: number;
  isOlder: boolean;
}

interface Named {
  name: string;
  namespace: string;
}
interface Version {
  version: number;
  revision: number;
  created_ms: number;
  release: number | null;
  runtime: string;
  engine?: string | null;
  digest: string;
  size: number;
  timeout: string;
  memory: string;
  concurrency: number | null;
  idempotent: boolean;
  image?: { reference: string; layers: unknown[] };
  environment: Record<string, string>;
  secrets: string[];
  egress: string[];
  stores: string[];
  calls?: string[];
  workflows?: string[];
  databases?: string[];
  pictures?: Record<string, (string | number)[]>;
  queue?: FlowLimits & { per_key?: FlowLimits };
}
interface FlowLimits {
  rate?: string;
  concurrency?: number;
}
interface Backlog {
  calls: number;
  keys: { key: string; calls: number }[];
  more: boolean;
  drain_seconds?: number;
  exceeds_max_age?: boolean;
}
interface DeployedFunction extends Named, Version {
  changed_revision: number;
  versions: Version[];
  start_failures?: { node: string; why: string }[];
}
interface DeployOutcome extends DeployedFunction {
  changed: boolean;
  not_ready: { node: string; why: string }[];
}
interface App extends Named {
  releases: AppRelease[];
  left: string[];
}
interface AppRelease {
  number: number;
  created_ms: number;
  author: string | null;
  commit: string | null;
  restores: number | null;
  functions: Record<string, number>;
  routes: string[];
  workflows: string[];
}
interface Route extends Named {
  host: string | null;
  path: string;
  methods: string[];
  function: string;
  qualifier: string;
  filters: { use: string }[];
}
interface Alias {
  name: string;
  to: string;
  previous: number | null;
}
interface Trigger extends Named {
  function: string;
  kind: string;
  schedule?: { cron?: string; every?: string; timezone?: string };
  state?: string;
  last_error?: string;
  last_error_ms?: number;
  paused: boolean;
  next_ms?: number;
  last_ms?: number;
  last_call?: string;
  last_state?: string;
  objects?: { store: string; prefix?: string };
}
interface LogLine {
  at_ms: number;
  node: string;
  invocation: string | null;
  stream: string;
  text: string;
}

interface AsyncCall {
  id: string;
  function: string;
  namespace: string;
  state: string;
  attempts: number;
  accepted_ms: number;
  due_ms?: number;
  ended_ms?: number;
  status?: number;
  reason?: string;
  why?: string;
  failures?: { at_ms: number; why: string }[];
}
interface StoredRequest {
  method: string;
  path: string;
  headers: Record<string, string>;
}
interface CallPage {
  calls: AsyncCall[];
  next?: string;
}

interface Workflow extends Named {
  steps: (string | Record<string, string | string[]>)[];
  /** Added by the page. */
  runs?: Run[];
}
interface RunStep {
  number: number;
  action: string;
  state: string;
  begun_ms?: number;
  ended_ms?: number;
  calls: number;
  call?: string;
  why?: string;
}
interface Run {
  id: string;
  workflow: string;
  namespace: string;
  state: string;
  started_ms: number;
  ended_ms?: number;
  why?: string;
  steps?: RunStep[];
}

interface Store extends Named {
  keys: number;
  bytes: number;
}
interface Database extends Named {
  connections: number;
  open: number;
  waiting: number;
  requests: number;
  errors: number;
  mean_ms: number | null;
  problem: string | null;
}
interface StoreEntry {
  key: string;
  size: number;
  expires_ms?: number;
}
