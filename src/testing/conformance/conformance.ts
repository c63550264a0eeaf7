/**
 * The shape of every conformance suite: cases as data. Any test runner can run them, the simulator runs
 * each under faults, and the author of a third-party driver runs them against their own.
 */
import type { Runtime } from '../../core/runtime/runtime.ts'

export interface ConformanceCase<Store> {
  /** States what a correct driver does. */
  readonly name: string
  /** The ids of the requirements that the case covers, such as `LK-4`. */
  readonly shows: readonly string[]
  /** It cuts connections or drops replies, so it is skipped if the driver's I/O does not go through `Runtime`. */
  readonly needsNetwork?: true
  /** Why the case does not apply to this driver, or `undefined` if it does. */
  skip?(store: Store): string | undefined
  run(fixture: CaseContext<Store>): Promise<void>
}

/** The environment that a case runs in. Cases wait through `passMs`, never with real timers. */
export interface CaseContext<Store> {
  readonly store: Store
  readonly runtime: Runtime
  /** A second client of the same store, as another process would have. */
  another(): Promise<Store>
  /** Opens a client that `die` stops abruptly, with no cleanup. If absent, client crashes are not tested. */
  mortal?(): Promise<{ readonly store: Store; die(): void }>
  /** Lets time pass: virtual in the simulator, real against a live engine. */
  passMs(durationMs: number): Promise<void>
  /** A name that no other case uses. */
  unique(label: string): string
}

/** Prefixes a case's name with its requirement ids. */
export function formatTitle({
  shows,
  name,
}: Pick<ConformanceCase<never>, 'shows' | 'name'>): string {
  return shows.length === 0 ? name : `${shows.join(', ')}: ${name}`
}
