/**
 * The parsed arguments of `holdfast simulate`, as plain data that can be sent to a worker thread.
 */
import type { Fixture, SimulateOptions } from '../../../testing/simulator/world.ts'

export interface SimulateRequest {
  /** A built-in scenario's name, or the path of a module that exports `scenario`. */
  readonly target: string
  readonly firstSeed: number
  /** `Infinity` with `minutes` alone, and for a ledger. */
  readonly seeds: number
  readonly minutes: number | undefined
  readonly workers: number
  readonly twice: boolean
  readonly html: string | undefined
  /** Overrides the scenario's own. */
  readonly faults: SimulateOptions['faults'] | undefined
  readonly plan: Fixture | undefined
  /** A seed that takes longer than this has hung. */
  readonly seedSecondsMax: number
  readonly ledger: LedgerRequest | undefined
}

export interface LedgerRequest {
  readonly file: string
  /** All scenarios, in the order in which they are run. */
  readonly targets: readonly string[]
  /** How many seeds of each scenario must count before the run stops. */
  readonly until: number
  /** The default is the commit in the ledger. */
  readonly commit: string | undefined
  readonly newSection: boolean
}
