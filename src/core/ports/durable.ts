/**
 * The methods shared by durable operations, such as sagas. A durable operation survives the process that started it, and
 * continues in another.
 */
import type { Waiting } from './node.ts'

export interface Durable<Input, End> {
  /**
   * Starts the operation, or joins the one with this id, and waits for its result. Aborting ends only the wait, with the error
   * `outcome-unknown`, and the operation continues.
   */
  run(input: Input, options?: BeginOptions & Waiting): Promise<End>
  /** Starts the operation without waiting. Once this resolves, the operation will run to its end. */
  begin(input: Input, options?: BeginOptions): Promise<{ readonly id: string }>
  /** Waits for the result, whichever process runs the operation, even if it has not started yet. */
  wait(id: string, options?: Waiting): Promise<End>
  /** Returns the state of the operation, or `undefined` if the id is unknown or has expired. */
  find(id: string): Promise<DurableView<End> | undefined>
  /**
   * Requests a rollback; `wait` reports whether it happened. Cancelling an unknown id prevents it from starting.
   * @returns `false` if it is too late.
   */
  cancel(id: string, reason: string): Promise<boolean>
}

/** A durable operation whose outcome is decided before all of its steps have applied it. */
export interface DurableTransaction<Input, End, Decided = End> extends Durable<Input, End> {
  /** Like `run`, but resolves once the outcome is stored. The `pending` steps finish in the background. */
  run(input: Input, options: BeginOptions & TagOptions & UntilDecided): Promise<DecidedEnd<Decided>>
  /**
   * Starts the transaction, or joins the one with this id, and waits for its result. Aborting ends only the wait, with the
   * error `outcome-unknown`, and the transaction continues.
   */
  run(input: Input, options?: BeginOptions & TagOptions & UntilOptions): Promise<End>
  /** Starts the transaction without waiting. Once this resolves, the transaction will run to its end. */
  begin(input: Input, options?: BeginOptions & TagOptions): Promise<{ readonly id: string }>
  /** Like `wait`, but resolves once the outcome is stored. */
  wait(id: string, options: UntilDecided): Promise<DecidedEnd<Decided>>
  /** Waits for the result, whichever process runs the transaction, even if it has not started yet. */
  wait(id: string, options?: UntilOptions): Promise<End>
}

export interface UntilOptions extends Waiting {
  /**
   * `decided` does not wait for confirmations and compensations, so a participant that is down does not block the caller.
   * @defaultValue 'ended'
   */
  readonly until?: 'decided' | 'ended'
}

type UntilDecided = Waiting & {
  /** Resolves as soon as the outcome is decided. */
  readonly until: 'decided'
}

/** `pending` names the steps that have yet to apply the outcome. */
export type DecidedEnd<End> = End & { readonly pending: readonly string[] }

export interface BeginOptions {
  /** The idempotency key, 1 to 200 characters. The default is random, so a repeated call starts another operation. */
  readonly id?: string
}

export interface TagOptions {
  /**
   * Up to 8 pairs by which operators find the transaction, such as `{ order: '42' }`. A name has 1 to 50 characters and a
   * value 1 to 200. Each costs one write. A repeated call keeps the tags of the first.
   */
  readonly tags?: Readonly<Record<string, string>>
}

export interface DurableView<End> {
  readonly name: string
  readonly id: string
  /** The tags of a transaction, if it has any. */
  readonly tags?: Readonly<Record<string, string>>
  readonly status: 'running' | 'parked' | 'ended'
  readonly steps: readonly {
    readonly name: string
    readonly status: string
    readonly attempts: number
    /** The target of a remote step, without credentials or query. */
    readonly address?: string
    /** Milliseconds since 1970, by the clock of the process that ran the step. */
    readonly startedAtMs?: number
    /** When its last attempt or its compensation ended. */
    readonly endedAtMs?: number
    /** For a resharding: the rows written to their new databases. A row that changes during the move counts again. */
    readonly rowsCopied?: number
    /** For a resharding: the shard key whose rows are being copied. */
    readonly keyInProgress?: string
    /** The last failure. */
    readonly error?: string
    /** The stack traces of that failure and its causes. */
    readonly errorStack?: string
  }[]
  /** Why it is parked. */
  readonly reason?: string
  /** For a transaction that is decided but has not ended, and a TCC or commit that is `mixed`: the outcome that its unfinished steps need. */
  readonly decision?: 'committed' | 'rolled-back'
  readonly end?: End
}

/** The result of an operation that can be rolled back. `mixed` means that an operator or a partition left it half done. */
export type End<Results = undefined> =
  | { readonly status: 'committed'; readonly results: Results }
  | { readonly status: 'rolled-back'; readonly reason: string }
  | { readonly status: 'mixed'; readonly reason: string }
