/**
 * Keeps one process's changes of a key in the order of the calls, without a round trip for each. Consecutive changes form a run,
 * which is sent as one request. A key has one run in flight, and no other key waits for it.
 */
import { isRefusedValue } from '../../../core/primitives/calls/batcher.ts'

interface Caller<Result> {
  resolve(result: Result): void
  reject(error: unknown): void
}

export class Run<Change, Result> {
  /** It has at least one. */
  readonly changes: Change[] = []
  readonly callers: Caller<Result>[] = []
  isOpen = true
  next: Run<Change, Result> | undefined

  /** Call it when the run is sent. Later changes of the key then go to the next run. */
  close(): readonly Change[] {
    this.isOpen = false
    return this.changes
  }
}

export interface KeyRunsOptions<Change, Result> {
  canJoin(changes: readonly Change[], change: Change): boolean
  /** Responds in the order of the changes. It must have applied none when it throws `invalid-argument`. */
  send(run: Run<Change, Result>): Promise<readonly Result[]>
  /** The error of a change other than the first of a run that has failed. Default: the same. */
  laterError?(error: unknown): unknown
}

export class KeyRuns<Change, Result> {
  readonly #options: KeyRunsOptions<Change, Result>
  readonly #lastRuns = new Map<string, Run<Change, Result>>()

  constructor(options: KeyRunsOptions<Change, Result>) {
    this.#options = options
  }

  enqueue(key: string, change: Change): Promise<Result> {
    return new Promise((resolve, reject) => {
      const last = this.#lastRuns.get(key)
      const joinsLast = last?.isOpen && this.#options.canJoin(last.changes, change)
      const run = joinsLast ? last : new Run<Change, Result>()
      run.changes.push(change)
      run.callers.push({ resolve, reject })
      if (joinsLast) return
      this.#lastRuns.set(key, run)
      if (last) last.next = run
      else void this.#drain(key, run)
    })
  }

  async #drain(key: string, first: Run<Change, Result>): Promise<void> {
    for (let run: typeof first | undefined = first; run; run = run.next) await this.#settle(run)
    this.#lastRuns.delete(key)
  }

  async #settle(run: Run<Change, Result>): Promise<void> {
    try {
      const results = await this.#options.send(run)
      for (const [index, caller] of run.callers.entries()) caller.resolve(results[index] as Result)
    } catch (error) {
      run.close()
      if (run.changes.length > 1 && isRefusedValue(error)) return this.#settleEach(run)
      const laterError = this.#options.laterError?.(error) ?? error
      for (const [index, caller] of run.callers.entries()) {
        caller.reject(index === 0 ? error : laterError)
      }
    }
  }

  /** Only the change that the server refuses may fail. */
  async #settleEach({ changes, callers }: Run<Change, Result>): Promise<void> {
    for (const [index, change] of changes.entries()) {
      const single = new Run<Change, Result>()
      single.changes.push(change)
      single.callers.push(callers[index] as Caller<Result>)
      await this.#settle(single)
    }
  }
}
