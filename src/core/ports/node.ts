/**
 * The node, which `holdfast()` returns and every feature takes as its first argument. It provides clocks, stores and events,
 * and starts and stops its features. Third-party features use the same interface as the built-in ones.
 */

import type { Observer } from '../observability/observer.ts'
import type { Publications } from '../observability/publications.ts'
import type { Runtime } from '../runtime/runtime.ts'
import type { MutualTls } from '../runtime/tls/credentials.ts'
import type { Encryption } from './data/encryption.ts'
import type { Driver, NodePort, NodeStores, Port, Stores } from './driver.ts'

/** Something that runs in the background until it is stopped. */
export interface Running extends AsyncDisposable {
  /** Aborts when it has stopped. */
  readonly signal: AbortSignal
  /** Shuts down gracefully: takes no new work, waits up to `drainMs` for work in flight, then aborts it. Idempotent. */
  stop(options?: StopOptions): Promise<void>
}

export interface StopOptions {
  /**
   * How long to wait for work in flight, 0 to 86_400_000.
   * @defaultValue 10_000
   */
  readonly drainMs?: number
}

/** An instance of a feature, such as one queue or consumer, that the node starts and stops. */
export interface Part extends Running {
  /** Opens the ports that it needs, checks their capabilities, and starts its background work. */
  start?(): Promise<void>
  /** Called before `start` if the part was defined after `node.start()`, so that no caller waits for its start. */
  onLateStart?(): void
  /** Takes no new work, and resolves when the work in flight has ended. A singleton node awaits it before it stops a replaced part. */
  quiesce?(): Promise<unknown>
  /**
   * Called when the node begins to stop, which may be long before this part does. From then on a worker starts only work that a
   * caller in this process awaits. It must not throw.
   */
  windDown?(): void
  /** How many messages, jobs or calls it is handling now. A workload that scales down stops replicas without any first. */
  workInFlight?(): number
  /**
   * Decides the order of shutdown. A `source` takes work from outside, as consumers and services do, and stops first.
   * A `worker` finishes what sources began, as sagas do. Both keep the process alive. A `tool` serves them and stops
   * last.
   * @defaultValue 'tool'
   */
  readonly role?: 'source' | 'worker' | 'tool'
  /** It has grace periods of its own, so a `node.stop()` without `drainMs` sets it no deadline. */
  readonly hasOwnDrainMs?: boolean
  /** `node.start()` starts the parts without this mark only when this one has started. */
  readonly startsFirst?: boolean
  /** The node does not warn that this part has not been started. */
  readonly isStartOptional?: boolean
}

/** A source that an operator can pause. Work in flight is finished. */
export interface Pausable extends Part {
  pause(isPaused: boolean): void | Promise<void>
}

/** What `holdfast()` returns. It opens engines, starts and stops features, and emits events. */
export interface HoldfastNode extends Running {
  readonly namespace: string
  /** The release that this process runs, if it has named one. */
  readonly release?: string | undefined
  /** `false` if unknown options are ignored with a warning, and not refused. */
  readonly strict?: boolean | undefined
  /** Whether a second definition or `consume` of a name replaces the first. */
  readonly singleton?: boolean | undefined
  /** Opens the ports, checks what the features need, and starts background work. Idempotent. */
  start(): Promise<void>
  /** Listens to an event. @returns A function that removes the listener. */
  on<Name extends keyof Events>(name: Name, listener: (event: Events[Name]) => void): () => void

  // The members below are for authors of features.

  /** Clocks, timers, random ids, network and disk. In the simulator a seed drives them. */
  readonly runtime: Runtime
  /** Whether `NODE_ENV` is `production`. Never in the simulator. */
  readonly isProduction?: boolean
  /** Forwards to every observer in the option `observe`. */
  readonly observer: Observer
  /** For values that a feature stores outside the ports. */
  readonly encryption: Encryption
  /** The listening address of services, their advertised address, and the certificates between nodes. */
  readonly endpoint: {
    readonly listen: string
    readonly advertise: string | undefined
    readonly tls?: MutualTls | undefined
  }
  /** The snapshots and commands that were registered with `observer`. */
  readonly publications: Publications
  /**
   * Runs a command of `observer.command` in this process, or in another of the namespace if both have called `inspectable(node)`.
   * @param options `timeoutMs` is 1 to 600_000, default 2_000.
   * @throws {UnavailableError} no such process is registered.
   */
  ask(
    process: string,
    command: string,
    input?: unknown,
    options?: Waiting & { readonly timeoutMs?: number },
  ): Promise<unknown>
  /** Calls the listeners of `on`. Add your own events to `Events`. */
  emit<Name extends keyof Events>(name: Name, event: Events[Name]): void
  /**
   * Returns the store behind a port, and opens it on first use.
   * @param space for `sessions`, `stores`, `idempotency` and `counters`: the caller's space of records. It is refused while its data is on another engine.
   */
  port<Name extends NodePort>(name: Name, space?: string): Promise<NodeStores[Name]>
  /** Whether an engine that offers this port is configured. It opens nothing. */
  hasEngine(name: NodePort): boolean
  /** The driver that serves a port, for tools that read its whole store. It opens nothing. */
  driverOf?(name: NodePort): Promise<Driver<never> | undefined>
  /** Whether the same driver is configured for both ports. It opens nothing. */
  sharesDriver?(one: NodePort, other: NodePort): boolean
  /** The name of the port's driver, such as `postgres`, if `hasEngine`. It opens nothing. */
  engineOf?(name: NodePort): string | undefined
  /**
   * The store behind a port, if all processes that share the registry share it too: it is on the registry's engine, or on a
   * server. Otherwise `undefined`, and nothing is opened or reported.
   */
  sharedPort?<Name extends Port>(name: Name): Promise<Stores[Name] | undefined>
  /** The registry of another namespace, on the engine of the node's own. It is opened on first use. */
  registryOf?(namespace: string): Promise<Stores['registry']>
  /** For Holdfast's own features, whose stored names can equal those of another namespace. The first to claim a name owns it. */
  readonly nameClaims?: {
    /**
     * Rejects with `configuration` if another namespace owns the name. Returns `undefined` if none can.
     * @param driver holds the data, if the node's does not.
     */
    claim(kind: string, name: string, driver?: Driver<never>): Promise<void> | undefined
    /** For calls in a transaction, which cannot wait. Throws if the claim was refused, and starts it if necessary. */
    assert(kind: string, name: string, driver?: Driver<never>): void
    /** Whether another namespace owns the name. It does not claim it. */
    isForeign(kind: string, name: string): Promise<boolean>
  }
  /** The Postgres schema of the tables that join your transactions: the option `schema` of the node's `database`. */
  readonly databaseSchema?: string | undefined
  /**
   * Returns the part of this kind and name. The node creates it on the first call, and starts and stops it.
   * @param options must equal those of the first call, or it throws `invalid-argument`. Plain options are compared by value,
   * and functions and class instances by identity. On a singleton node, other options replace the part.
   */
  part<Made extends Part>(kind: string, name: string, options: object, make: () => Made): Made
  /**
   * Closes at the stop the pools that the drivers in these options have made from URLs, unless another node still uses them. `part`
   * does so for its own options.
   */
  closePoolsAtStop?(options: object): void
  /** Returns the part of this kind and name if this process has defined it. Use it to resolve a name from stored data. */
  findPart(kind: string, name: string): Part | undefined
  /** Whether a singleton node has or had `part` under this kind and name. */
  hadPart?(kind: string, name: string, part: object): boolean
}

/** The options of every call that waits. */
export interface Waiting {
  /** Ends the wait. It never undoes what was begun. */
  readonly signal?: AbortSignal
}

/** The options of every call that lists a page of results. */
export interface Page extends Waiting {
  /** Continues a listing after this position. */
  readonly after?: string
  /** The maximum number of results. 1 to 1_000. */
  readonly limit?: number
}

/** State that other processes change, such as endpoints, members or the leader. */
export interface Observed<State> {
  /** The last known state, without waiting. Filled by `node.start()`. */
  current(): State
  /** Yields the current state, and then each change. Short-lived states may be skipped. */
  watch(options?: Waiting): AsyncIterable<State>
}

/** The events of `node.on`, by name. Add your own by declaration merging. */
export interface Events {
  /** `value` is `NaN` if there was no reading. */
  readonly alertRaised: { readonly name: string; readonly value: number }
  readonly alertCleared: Events['alertRaised']
  readonly callerRefused: {
    readonly service: string
    readonly procedure: string
    readonly caller: string
  }
  /**
   * One caller was refused ten times within a minute. It is emitted at most once a minute, with the fields of the last
   * refusal.
   */
  readonly callerRefusedOften: Events['callerRefused']
  /** `process` is the id of a replica. Only the process of the leading supervisor emits this event and the next. */
  readonly failurePredicted: { readonly process: string; readonly reason: string }
  readonly workloadQuarantined: { readonly name: string; readonly restarts: number }
  /** Its last attempt has failed, or was refused. The process that ran it emits this. */
  readonly jobFailed: { readonly name: string; readonly id: string; readonly reason: string }
  readonly leaseLost: { readonly name: string; readonly key: string; readonly reason: string }
  readonly messageDeadLettered: {
    readonly queue: string
    readonly id: string
    readonly reason: string
  }
  readonly primaryChanged: { readonly name: string; readonly from: string; readonly to: string }
  /** The server cannot follow the primary until it is rewound or cloned again. Only the coordinating process emits it. */
  readonly serverDiverged: {
    readonly name: string
    readonly server: string
    readonly primary: string
  }
  readonly webhookGivenUp: { readonly name: string; readonly id: string; readonly reason: string }
  readonly workflowParked: {
    readonly name: string
    readonly id: string
    readonly step?: string
    readonly reason: string
  }
  readonly transactionParked: { readonly name: string; readonly id: string; readonly step: string }
}
