/**
 * The `update` of a store. The updates that wait for one key share a read and a compare-and-set, so that a hot key does not cost
 * two round trips for each caller.
 */
import { InvalidArgumentError, outcomeOf } from '../../../core/errors/errors.ts'
import type { KeyQueues } from '../../../core/primitives/calls/key-queues.ts'
import {
  type Continuation,
  captureContinuation,
} from '../../../core/runtime/lifecycle/continuation.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { conflict, retryConflicts } from './conflicts.ts'
import type { Entries } from './entries.ts'
import type { EntryFormat } from './format.ts'

/** An engine may refuse a longer value, which must not fail a call that shares its request. */
export const sharedLengthMax = 16_384

export interface UpdatesContext {
  readonly runtime: Runtime
  readonly subject: string
  readonly entries: Entries
  readonly format: EntryFormat<unknown>
  readonly queues: KeyQueues
  readonly defaultTtlMs: number
}

export interface Update {
  readonly userKey: string
  readonly ttlMs: number | undefined
  change(old: unknown): unknown
}

/** An entry between two updates. */
interface Draft {
  /** Absent if the entry is. */
  readonly text?: string | undefined
  /** Absent if the stored expiry stays. */
  readonly expiresInMs?: number | undefined
}

type Result = { readonly value: unknown } | { readonly error: unknown }

export class Updates {
  readonly #context: UpdatesContext
  /** The updates that share a turn in the key's queue, by the promise of that turn. */
  readonly #groups = new WeakMap<Promise<unknown>, Update[]>()
  /** A turn runs in the async context of its first update. These lead back to those of the others. */
  readonly #continuations = new WeakMap<Update, Continuation>()

  constructor(context: UpdatesContext) {
    this.#context = context
  }

  async run(key: string, update: Update): Promise<unknown> {
    let group = [update]
    const turn = this.#context.queues.run(key, 'update', () => this.#applyAll(key, group))
    // Updates that share a turn get the same promise.
    const earlier = this.#groups.get(turn)
    if (earlier === undefined) this.#groups.set(turn, group)
    else {
      group = earlier
      group.push(update)
      this.#continuations.set(update, captureContinuation())
    }
    const position = group.length - 1
    const result = (await turn)[position] as Result
    if ('error' in result) throw result.error
    return result.value
  }

  /** @returns a result for each update of the group, in order. It throws only if all of them fail in the same way. */
  async #applyAll(key: string, group: readonly Update[]): Promise<readonly Result[]> {
    const { runtime, subject } = this.#context
    const results: Result[] = []
    /** After a refused write, only one update at a time shows whose value it was. */
    let countMax = group.length
    while (results.length < group.length) {
      const next = group.slice(results.length, results.length + countMax)
      try {
        const applied = await retryConflicts(runtime, subject, () => this.#attempt(key, next))
        for (const result of applied) results.push(result)
      } catch (error) {
        const isRefused = outcomeOf(error) === 'invalid'
        if (isRefused && next.length > 1) countMax = 1
        else if (isRefused) results.push({ error })
        else if (results.length === 0) throw error
        else while (results.length < group.length) results.push({ error })
      }
    }
    return results
  }

  /** Applies the first of the updates, and as many of the next as can share its write. */
  async #attempt(key: string, updates: readonly Update[]): Promise<Result[] | typeof conflict> {
    const { entries } = this.#context
    const entry = await entries.get(key, true)
    const stored: Draft = { text: entry?.value }
    const results: Result[] = []
    let draft = stored
    for (const update of updates) {
      try {
        const next = await this.#inOwnContext(update, () => this.#apply(key, draft, update))
        results.push({ value: next.value })
        draft = next
      } catch (error) {
        results.push({ error })
      }
      if (draft !== stored && (draft.text?.length ?? 0) > sharedLengthMax) break
    }
    const isUnchanged = draft === stored || (draft.text === undefined && entry === undefined)
    if (isUnchanged) return results
    const expected = entry?.version ?? 'absent'
    const write = { key, expected, value: draft.text, expiresInMs: draft.expiresInMs }
    return (await entries.put(write)) ? results : conflict
  }

  #inOwnContext<Value>(update: Update, work: () => Promise<Value>): Promise<Value> {
    const resume = this.#continuations.get(update)
    if (resume === undefined) return work()
    return new Promise((resolve) =>
      resume(() => {
        // After a conflict, the update is applied again.
        this.#continuations.set(update, captureContinuation())
        resolve(work())
      }),
    )
  }

  async #apply(
    key: string,
    draft: Draft,
    { userKey, ttlMs, change }: Update,
  ): Promise<Draft & { readonly value?: unknown }> {
    const { format, defaultTtlMs } = this.#context
    const pending = await format.beginUpdate(userKey, key, draft.text)
    const input = requireSynchronous(change(pending.value))
    if (input === undefined) return { expiresInMs: 0 }
    const expiresInMs = ttlMs ?? (draft.text === undefined ? defaultTtlMs : draft.expiresInMs)
    return { ...(await pending.write(input)), expiresInMs }
  }
}

/** Later calls on the key wait for `update`, so a function that awaited one of them would deadlock. */
function requireSynchronous(result: unknown): unknown {
  if (typeof (result as PromiseLike<unknown> | null)?.then !== 'function') return result
  Promise.resolve(result).catch(() => {}) // the caller gets the error below
  throw new InvalidArgumentError(
    'the function of update returned a promise; expected a synchronous function. Await what it needs before the call',
  )
}
