/**
 * The state that all parts of a simulation share: virtual time, the trace, the network and disk conditions, and the host
 * platform.
 */
import type { Cryptography, Runtime } from '../../core/runtime/runtime.ts'
import type { SyncDatabase } from '../../core/runtime/sqlite/sqlite.ts'
import type { Incarnation } from './machines/incarnation.ts'
import type { Conditions } from './network/network-conditions.ts'
import type { Progress } from './progress.ts'
import type { Scheduler } from './scheduler.ts'
import type { Recorder } from './timeline/recorder.ts'
import type { Trace } from './timeline/trace.ts'

export interface SimulationContext {
  /** The key from which all random streams of this run are derived. */
  readonly key: number
  readonly scheduler: Scheduler
  /** Owns the events that belong to no process, such as messages in transit and faults. It never dies or pauses. */
  readonly environment: Incarnation
  readonly trace: Trace
  readonly conditions: Conditions
  readonly progress: Progress
  readonly platform: Platform
  /** Present only if a timeline was requested. */
  readonly recorder: Recorder | undefined
}

/** What the simulator needs from its host, which is Node or a browser. */
export interface Platform {
  /**
   * Calls `step` until it returns `false`, and drains the microtask queue between steps. An uncaught error is passed to
   * `unhandled` before the next step starts.
   */
  drive(
    step: () => boolean,
    unhandled: (error: unknown) => void,
    /** Returns the runtime of the process whose event is running. */
    current?: () => Runtime | undefined,
  ): Promise<void>
  /** A new, empty SQLite database in memory. */
  openDatabase(): SyncDatabase
  /** Absent in browsers, where cryptography is asynchronous. */
  readonly cryptography?: Cryptography
  /** A real monotonic clock, for the time limit of shrinking. Without it, only the number of runs is limited. */
  elapsedMs?(): number
}
