/**
 * A probe tells the rules how to use one feature. The rules supply the callback, the load and the disturbance.
 */
import type { HoldfastNode, HoldfastOptions } from '../../src/index.ts'
import type { Scene } from './harness/scene.ts'

/** `sqlite` runs in the simulator. A broker serves queues or topics, and Redis the other ports. */
export type Engine = 'postgres' | 'redis' | 'mysql' | 'sqlite' | Broker
export type Broker = 'nats' | 'rabbitmq' | 'kafka'
export type RuleName =
  | 'context'
  | 'shutdown'
  | 'deadlines'
  | 'isolation'
  | 'deploys'
  | 'order'
  | 'cost'
  | 'visibility'
  | 'overload'
/** A rule, or one of its cases: `shutdown` or `shutdown/stuck`. `@mysql` at the end limits it to an engine. */
export type Selector = RuleName | `${RuleName}${'/' | '@'}${string}`

/** One operation. Its id is unique, and equals its key unless a rule repeats the key. */
export interface Operation {
  readonly key: string
  readonly id: string
  /** For the payload, if the probe has `takesPadding`. Only version 2 gets it. */
  readonly padding?: string
}

/** What one process gives to a probe. */
export interface Setup {
  readonly node: HoldfastNode
  /** Version 2 is the next deploy of the application: it changes what the guide says can be changed. */
  readonly version: 1 | 2
  /** The server, through this process's proxy. */
  readonly url: string
  readonly scene: Scene
  /** The user's code. Await it in the feature's callback, and pass the signal that the callback gets, if any. */
  callback(id: string, signal?: AbortSignal): Promise<void>
  /** Records only the async context. Call it in each lesser callback, such as a listener or `headers`. */
  observe(id?: string): void
}

/** Has exactly one property. */
export interface Limit {
  readonly signal?: AbortSignal
  readonly waitMs?: number
  readonly timeoutMs?: number
}

export interface Probe<Feature = unknown> {
  /** Its row in the table. A feature with several callbacks has a probe for each, with the same name. */
  readonly name: string
  readonly variant?: string
  /** The exported functions that it stands for. */
  readonly covers: readonly string[]
  /** It needs only the first three rules. */
  readonly isExperimental?: true
  /** Default: Postgres, Redis and MySQL. The first runs every case in CI. */
  readonly engines?: readonly Engine[]
  /** It does all I/O through its node, so it also runs the cases in virtual time. */
  readonly isSimulated?: true
  /** It creates tables, so each case gets its own database. */
  readonly ownDatabase?: true
  nodeOptions?(setup: Pick<Setup, 'url' | 'scene' | 'version'>): Partial<HoldfastOptions>
  /** Give leases and timeouts a minute or more, so that waiting for one is a failure. Keep the default concurrency. */
  define(setup: Setup): Feature | Promise<Feature>
  /** Does one operation, and throws if its result is wrong. With `callback: 'worker'`, it only hands the work over. */
  run(feature: Feature, operation: Operation, setup: Setup): Promise<unknown>
  /** Who runs the callback: `run` itself, in the caller's context, or a worker of any process. Absent if there is none. */
  readonly callback?: 'caller' | 'worker'
  /** Operations may repeat a key, and each runs the callback. If `exclusive`, they do so one at a time in all processes. */
  readonly keys?: 'repeatable' | 'exclusive'
  /** Makes the operations of this key wait, in a feature without a callback that could block them. */
  exhaust?(feature: Feature, key: string): Promise<unknown>
  /** A key names a tenant, procedure or receiver, which may have any number of operations and must not delay the others. */
  readonly hasTenants?: true
  /**
   * What happens to the callbacks for which it has no slot. With `refused`, `define` or `run` applies `scene.tuning.timeoutMs`.
   * With `stored`, `define` applies `scene.tuning.retries` if it can. Absent if it has no slots.
   */
  readonly excess?: 'refused' | 'stored'
  /** `run` puts the operation's `padding` into the payload. */
  readonly takesPadding?: true
  /** The concurrent operations of a load, which must exceed the feature's default concurrency. Default 40. */
  readonly callers?: number
  /** How many past operations it keeps in one record. Its cost may grow until then. */
  readonly historyMax?: number
  /** It uses its engine without a caller. */
  readonly hasBackgroundWork?: true
  /** Every call that takes a limit, named `method: option`. It gets the key of a finished operation, and needs the server. */
  readonly waits?: Record<
    `${string}: ${keyof Limit}`,
    (feature: Feature, key: string, limit: Limit, setup: Setup) => Promise<unknown>
  >
  /** Calls that report stored state, such as `stats` and `list`. */
  readonly reads?: Record<string, (feature: Feature, key: string) => Promise<unknown>>
  /** For a feature in which the last write of a key decides. `read` gives `undefined` after `remove`. */
  readonly register?: {
    write(feature: Feature, key: string, value: number): Promise<unknown>
    remove?(feature: Feature, key: string): Promise<unknown>
    read(feature: Feature, key: string): Promise<number | undefined>
  }
  /** Every method that writes one key. Results are compared unless they are objects. */
  readonly writes?: {
    /** Default: the first method. */
    create?(feature: Feature, key: string): Promise<unknown>
    readonly methods: Record<string, (feature: Feature, key: string, value: number) => unknown>
    state(feature: Feature, key: string): Promise<unknown>
  }
  /** Further cases, for what a rule means only in this feature. */
  readonly cases?: Partial<Record<`${RuleName}/${string}`, (scene: Scene) => Promise<void>>>
  /** The same, in virtual time. */
  readonly simulatedCases?: Probe['cases']
  /** What cannot apply by the nature of the feature, with the reason for the manual. Never a defect. */
  readonly exempt?: Partial<Record<Selector, string>>
  /** Known defects, with the symptom for the manual. Such a case fails once it passes. */
  readonly failing?: Partial<Record<Selector, string>>
}

export const probe = <Feature>(definition: Probe<Feature>): Probe => definition as Probe

/** The reason for features whose runs last minutes or more, and are cancelled by an operator. */
export const cancelsStoredRuns =
  '`cancel` is for operators, and does not wait for a start that is still in flight.'
