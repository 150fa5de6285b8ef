/// <reference lib="esnext.disposable" />

/** Starts a broker or a cluster, and resolves when clients can connect. Unknown options are an error. */
export function start(options?: Options): Promise<Broker>

/** Returns the controls of a running broker. The default URL is OTTLA_CONTROLS_URL, which is set for Jest and Vitest. */
export function attach(url?: string): Controls

export interface Options {
  /** Created at startup and after each reset, each as `NAME[:PARTITIONS[:KEY=VALUE]...]`. */
  topics?: string[]
  /** More than one starts a cluster. */
  brokers?: number
  /** A directory that `save` has written, to start from. */
  fixture?: string
  /** `save` writes only inside this directory. The default is the working directory. */
  fixturesDir?: string
  /** On, off, or a seed. By default the environment variable OTTLA_CHAOS decides. */
  chaos?: boolean | number | 'random'
  /** Also starts a schema registry, at `schemaRegistryUrl`. */
  schemaRegistry?: boolean
  listeners?: string
  /** A setting from Kafka's server.properties, such as `num.partitions`. */
  [setting: `${string}.${string}`]: string | number | boolean
}

export class Broker extends Controls {
  private constructor()
  /** The addresses, separated by commas. */
  readonly bootstrapServers: string
  /** The same addresses as a list, as KafkaJS takes them. */
  readonly brokers: string[]
  /** The address of the web UI. Jest's preset puts it into OTTLA_WEB_UI_URL. */
  readonly webUiUrl: string
  /** Undefined if the schema registry is off. */
  readonly schemaRegistryUrl: string | undefined
  readonly chaosSeed: number | undefined
  /** The last warnings and errors that the broker has logged. */
  warnings(): string
  /** Resolves to the exit code when the process has exited. All data is discarded. */
  stop: () => Promise<number | null>;
  [Symbol.asyncDispose](): Promise<void>
}

/** The test controls. Each call resolves once it is in effect, or rejects with an `OttlaError`. */
export class Controls {
  constructor(url: string)
  readonly controlsUrl: string

  /** Responds with this error, such as `NOT_LEADER_OR_FOLLOWER`. */
  error(error: string | number, options: RuleOptions & { api: string; when?: When }): Promise<Rule>
  delay(delayMs: number, options?: RuleOptions & { when?: When }): Promise<Rule>
  /** Holds a request until the rule is removed. */
  hold(options?: RuleOptions & { when?: When }): Promise<Rule>
  /** Closes the connection before or after the request takes effect. */
  disconnect(when: When, options?: RuleOptions): Promise<Rule>
  /** Only counts the matching requests. */
  count(options?: RuleOptions): Promise<Rule>
  rules(): Promise<{ id: number; hits: number; match?: Match; do?: Record<string, unknown>; seed?: number }[]>
  removeRules(): Promise<void>
  /** The latest requests of clients, oldest first. */
  journal(filters?: Omit<Match, 'partition' | 'node'> & { after?: number }): Promise<Journal>

  group(group: string): Promise<Group>
  /** Waits until the group meets all conditions, or rejects with a `WaitTimeout`. */
  waitForGroup(group: string, conditions?: GroupConditions): Promise<Group>
  topic(topic: string): Promise<Topic>
  leader(topic: string, partition?: number): Promise<number | null>
  cluster(): Promise<Cluster>

  moveLeader(topic: string, options?: { partition?: number; to?: number }): Promise<Topic>
  moveCoordinator(options: ({ group: string } | { transactionalId: string }) & { to?: number }): Promise<{ from: number; to: number }>
  /** Removes members from the group, by default all of them, and resolves to their ids. */
  evictMember(group: string, options?: { memberId?: string; clientId?: string }): Promise<string[]>
  fenceProducer(transactionalId: string): Promise<{ producerId: number; producerEpoch: number }>
  compact(topic: string, options?: { partition?: number }): Promise<Topic>
  kill(node: number): Promise<Cluster>
  restart(node: number): Promise<Cluster>
  pause(node: number): Promise<Cluster>
  resume(node: number): Promise<Cluster>
  isolate(node: number): Promise<Cluster>
  heal(node: number): Promise<Cluster>

  /** Advances the clock, and resolves to the sum of all advances since the last reset. */
  advanceClock(advanceMs: number, options?: { expireSessions?: boolean }): Promise<number>
  /** Empties all topics and removes all faults. Keeps topics, schemas, groups and running clients. */
  clear(): Promise<void>
  /** Resets the broker to its initial state, on the same ports. Create new clients afterwards. */
  reset(): Promise<void>
  snapshot(name: string): Promise<void>
  restore(name: string): Promise<void>
  /** Saves a snapshot into a new or empty directory inside `fixturesDir`, for the option `fixture`. */
  save(name: string, directory: string): Promise<void>
  snapshots(): Promise<string[]>
  deleteSnapshot(name: string): Promise<void>
  chaos(): Promise<{ seed: number; faults: { api: string; fault: string; count: number }[] }>

  /** Calls any API endpoint. The fields are sent as the body of a POST, and otherwise as the query. */
  call(method: 'GET' | 'POST' | 'PUT' | 'DELETE', path: string, fields?: object): Promise<any>
}

/** A rule that is in effect until it is removed. */
export class Rule {
  private constructor()
  readonly id: number
  readonly seed: number | undefined
  /** How many requests the rule has applied to. After `remove`, this is the final number. */
  hits(): Promise<number>
  /** Waits for `hits` hits (default 1), or rejects with a `WaitTimeout` after `timeoutMs` (default 30 seconds). */
  wait(options?: { hits?: number; timeoutMs?: number }): Promise<number>
  /** Removes the rule, and releases the requests that it holds. */
  remove(): Promise<void>
  [Symbol.asyncDispose](): Promise<void>
}

/** The broker rejected a call. */
export class OttlaError extends Error {
  readonly status: number
  /** The invalid field, as the HTTP API names it, such as `match.client_id`. */
  readonly field: string | undefined
  readonly details: { error: string; hits?: number; closest?: { differsIn: string[]; request: Request }[]; group?: Group | null }
}

/** A wait has timed out. The message shows the closest requests, or the state of the group. */
export class WaitTimeout extends OttlaError {}

export type When = 'before' | 'after'

/** All conditions must match. In a name, `*` matches any text. */
export interface Match {
  /** The name of the Kafka API, such as `Produce` or `OffsetCommit`. */
  api?: string
  topic?: string
  partition?: number
  group?: string
  transactionalId?: string
  clientId?: string
  node?: number
}

export interface RuleOptions extends Match {
  /** How many matching requests to skip before the rule applies. */
  skip?: number
  /** The default is 1, or always for a rule that only counts. */
  times?: number | 'always'
  probability?: number
  seed?: number
}

export interface GroupConditions {
  state?: 'Stable' | 'Empty' | 'PreparingRebalance' | 'CompletingRebalance' | 'Assigning' | 'Reconciling' | 'NotReady'
  /** The exact number of members. */
  members?: number
  /** The maximum lag. */
  lag?: number
  /** Counts the lag of this topic, instead of the topics that the group reads. */
  topic?: string
  /** The default is 30 seconds. In Jest 30, a wait also ends shortly before its test's timeout. */
  timeoutMs?: number
}

export interface Journal {
  requests: Request[]
  /** The number of the latest request, for the filter `after`. */
  last: number
  /** How many requests since `after` were dropped to make room. */
  dropped: number
}

export interface Request {
  number: number
  timeMs: number
  node: number
  clientId: string
  api: string
  version: number
  topics: string[]
  partitions: string[]
  group: string | null
  transactionalId: string | null
  done: boolean
  error: string | null
  fault: string | null
  rule: number | null
}

export interface Group {
  group: string
  type: 'classic' | 'consumer' | 'share' | 'streams'
  state: string
  members: { memberId: string; clientId: string; partitions: string[] }[]
  topics: string[]
  lag: number | null
  lagByPartition: Record<string, number | null>
}

export interface Topic {
  topic: string
  partitions: { partition: number; leader: number | null; replicas: number[]; isr: number[] }[]
}

export interface Cluster {
  bootstrapServers: string
  nodes: { id: number; address: string | null; state: 'running' | 'paused' | 'dead'; isolated: boolean }[]
}
