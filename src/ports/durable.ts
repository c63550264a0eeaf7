/**
 * Durable operations: what outlives the process that began it, and goes on in another. Sagas and the other ways to
 * commit, and whatever else runs long, have these five verbs.
 */
import type { Waiting } from './node.ts'

export interface Durable<Input, End> {
  /**
   * Begins it, or joins the one with this id, and waits for its end. Aborting ends the wait only: then the error is
   * `outcome-unknown`, since it goes on.
   */
  run(input: Input, options?: BeginOptions & Waiting): Promise<End>
  /** The same without the wait: once this returns, it will end. */
  begin(input: Input, options?: BeginOptions): Promise<{ readonly id: string }>
  /** Waits for its end wherever it runs, and for its beginning if need be. */
  wait(id: string, options?: Waiting): Promise<End>
  /** `undefined`: nothing is known of this id, or not any more. */
  find(id: string): Promise<DurableView<End> | undefined>
  /**
   * Asks it to turn back; `wait` tells whether it did. An id that was never seen is ended before it can begin.
   * `false`: too late.
   */
  cancel(id: string, reason: string): Promise<boolean>
}

export interface BeginOptions {
  /** 1 to 200 characters. Sent again, it takes effect once. Default: a random one, so a repeat begins another. */
  readonly id?: string
}

export interface DurableView<End> {
  readonly name: string
  readonly id: string
  readonly status: 'running' | 'parked' | 'ended'
  readonly steps: readonly {
    readonly name: string
    readonly status: string
    readonly attempts: number
    /** Milliseconds since 1970, by the clock of the process that had it then. */
    readonly startedAtMs?: number
    /** Of its last attempt, or of its undoing. */
    readonly endedAtMs?: number
    /** The last failure. */
    readonly error?: string
    /** The stack traces of that failure and its causes. */
    readonly errorStack?: string
  }[]
  /** Why it is parked. */
  readonly reason?: string
  readonly end?: End
}

/** One ending for all that can be undone. `mixed`: an operator or a partition left it half done. */
export type End<Results = undefined> =
  | { readonly status: 'committed'; readonly results: Results }
  | { readonly status: 'rolled-back'; readonly reason: string }
  | { readonly status: 'mixed'; readonly reason: string }
