/**
 * The formats of the sections and command outputs that this folder publishes and the page reads.
 */

/** The section `activity`: the last 15 to 20 seconds. */
export interface Activity {
  readonly served: readonly CallSummary[]
  readonly made: readonly CallSummary[]
  /** Backend responses by gateway route, whose path is in `service`. Absent without a gateway. */
  readonly routed?: readonly CallSummary[]
  readonly sent: readonly (readonly [queue: string, perSecond: number])[]
  readonly handled: readonly (readonly [queueOrGroup: string, perSecond: number])[]
}

export interface CallSummary {
  readonly service: string
  readonly calls: number
  /** For incoming calls, how often the handler threw. For outgoing calls, all errors including refusals. */
  readonly errors: number
  readonly perSecond: number
  readonly totalMs: number
  /** Quantiles are up to 9 % too high. */
  readonly p50Ms: number
  readonly p99Ms: number
}

/** The section `events` lists the latest warnings and errors, grouped by name, subject and error. */
export interface RecentEvent {
  readonly name: string
  readonly level: string
  readonly sentence: string
  readonly atMs: number
  /** Identifies the group. */
  readonly key?: string
  readonly count: number
}

/** The section `breakers` lists those that have opened at least once. */
export interface BreakerState {
  readonly policy: string
  readonly isOpen: boolean
  readonly openings: number
}

/** The section `node`. */
export interface NodeInfo {
  readonly machine: string
  readonly release: string | undefined
}

/** The command `caches/hot-keys/list` returns these, for the last 30 to 60 seconds. */
export interface ListedHotKey {
  readonly key: string
  /** The cache knows only the digest of a key that is too long or unusual to be stored. */
  readonly isDigest: boolean
  /** An estimate from samples. */
  readonly reads: number
}
