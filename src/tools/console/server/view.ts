/**
 * The data of the console's page: the processes, their snapshots and recent events. Each update sends the complete view.
 */
export interface ConsoleView {
  /** The name of the namespace or plan. */
  readonly name: string
  /** The path of the application's own page. */
  readonly page?: string | undefined
  /** Wall time at which the view was taken. */
  readonly nowMs: number
  /** Wall time since which histories are kept. */
  readonly sinceMs: number
  readonly processes: readonly ProcessView[]
  /** The snapshots of responsive processes, by instance and section. */
  readonly snapshots: Snapshots
  /** The last snapshots of dead, paused or unresponsive processes. */
  readonly silentSnapshots: Snapshots
  /** The newest first. */
  readonly events: readonly ConsoleEvent[]
}

export type Snapshots = Readonly<Record<string, Readonly<Record<string, unknown>>>>

/** A section that could not be read is `{ error }` and nothing else. */
export const isFailure = (part: unknown): part is { readonly error: string } =>
  typeof part === 'object' && part !== null && 'error' in part && Object.keys(part).length === 1

export interface ViewSource {
  /** The name of the namespace or plan. */
  readonly name: string
  readonly page?: ConsoleView['page']
  processes(): readonly ProcessView[]
  /** Returns each process's latest snapshots. If it rejects, that update is skipped. */
  snapshots(): Promise<Snapshots>
}

/** The user's permissions, and the mechanism that granted them. */
export interface Session {
  readonly access: 'view' | 'act'
  /** The user's name, if `allow` returns one. */
  readonly user?: string | undefined
  /** `allow`: the function of `dashboard()`. The others belong to `holdfast up` and `holdfast console`. */
  readonly guard: 'loopback' | 'token' | 'allow'
  /** The route that kills and pauses processes is served. */
  readonly sendsSignals?: boolean
  /** The routes under `work/` are served. */
  readonly readsStore?: boolean
  /** Requests that `dashboard()` has refused. */
  readonly refused?: number
}

export interface ProcessView {
  readonly instance: string
  readonly service: string
  readonly pid: number | null
  readonly state: string
  readonly restarts: number
  readonly startedAtMs: number
  readonly lastExit: string | undefined
  /** Whether the supervisor has paused it. */
  readonly paused: boolean
  /** The wall time of its last snapshot, if there was one. */
  readonly answeredAtMs: number | undefined
  /** The error of the last failed snapshot request. */
  readonly failure?: string | undefined
}

export interface ConsoleEvent {
  readonly atMs: number
  readonly kind: 'ended' | 'returned' | 'quarantined' | 'paused' | 'resumed' | 'elected'
  /** The process, or the member of a cluster. */
  readonly instance: string
  /** The exit reason, for `ended`. */
  readonly how?: string
  /** The downtime for `returned`, or the length of the pause for `resumed`. */
  readonly afterMs?: number
  /** The Raft term, for `elected`. */
  readonly term?: number
  /** The election's name, for `elected`. It is absent for the Raft cluster. */
  readonly election?: string
}
