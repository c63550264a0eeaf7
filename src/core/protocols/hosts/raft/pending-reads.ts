/**
 * Tracks read barriers. All readers of one tick share a read index request, which is safe because it is sent after they all
 * began. Reads have no effect, so a failed request is retried.
 *
 * A reader is in one of four places, and moves with the other readers of its request:
 *
 *   #queued     waits for the next `take`, which makes one request for each mode
 *   #inFlight   its request waits for a read index, or for a refusal
 *   #behind     has its read index, and resolves when this member has applied that index
 *   #parked     was refused, usually for lack of a leader. The host calls `retry` at a new leader, or after a heartbeat interval.
 *
 * A reader that times out or is aborted stays in its list, marked as `over`, and `take` drops it. So `#count`, and not the
 * length of the lists, is the number of readers that still wait.
 */
import { CancelledError, LimitExceededError, UnavailableError } from '../../../errors/errors.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import type { Refusal } from '../../raft/types.ts'
import { type CancellableWait, cancellableWait } from './cancellable-wait.ts'
import type { WaitOptions } from './types.ts'

type ReadMode = 'quorum' | 'lease'

export interface ReadIndexRequest {
  readonly id: string
  readonly by: ReadMode
}

export interface PendingReadOptions {
  readonly readsMax: number
  wake(): void
}

type Readers = CancellableWait<void>[]

export class PendingReads {
  readonly #runtime: Runtime
  readonly #options: PendingReadOptions
  // The prefix keeps a response from before a restart from matching a new request.
  readonly #idPrefix: string
  readonly #queued: Record<ReadMode, Readers> = { quorum: [], lease: [] }
  readonly #inFlight = new Map<string, Readers>()
  #parked: Readers = []
  /** Readers that have their read index, and wait until it is applied here. */
  #behind: { readonly index: number; readonly readers: Readers }[] = []
  #count = 0
  #requestCount = 0
  #endReason: string | undefined

  constructor(runtime: Runtime, options: PendingReadOptions) {
    this.#runtime = runtime
    this.#options = options
    this.#idPrefix = runtime.random.id('raft-reads').slice(0, 16)
  }

  wait(by: ReadMode, wait: WaitOptions): Promise<void> {
    if (this.#endReason !== undefined) throw new UnavailableError(this.#endReason)
    if (wait.signal?.aborted) throw new CancelledError('the wait was aborted before it began')
    if (this.#count >= this.#options.readsMax)
      throw new LimitExceededError(`${this.#count} reads wait already`)
    this.#count += 1
    const reader = cancellableWait<void>(
      this.#runtime,
      wait,
      (why) =>
        why === 'timeout'
          ? new UnavailableError('no quorum answered in time')
          : new CancelledError('the wait was aborted'),
      () => {
        this.#count -= 1
      },
    )
    this.#queued[by].push(reader)
    this.#options.wake()
    return reader.promise
  }

  /** Returns the requests to send now. */
  take(): readonly ReadIndexRequest[] {
    const taken: ReadIndexRequest[] = []
    for (const by of ['quorum', 'lease'] as const) {
      const readers = this.#queued[by].filter(({ over }) => !over)
      this.#queued[by] = []
      if (readers.length === 0) continue
      this.#requestCount += 1
      const id = `${this.#idPrefix}-r${this.#requestCount}`
      this.#inFlight.set(id, readers)
      taken.push({ id, by })
    }
    return taken
  }

  onReadIndex(id: string, index: number, applied: number): void {
    const readers = this.#inFlight.get(id)
    if (readers === undefined) return
    this.#inFlight.delete(id)
    if (index > applied) this.#behind.push({ index, readers })
    else for (const reader of readers) reader.resolve()
  }

  /** @returns `false` if the id is not of a read. */
  refused(id: string, reason: Refusal): boolean {
    const readers = this.#inFlight.get(id)
    if (readers === undefined) return false
    this.#inFlight.delete(id)
    if (reason === 'full') {
      const error = new UnavailableError('the leader has too many reads waiting')
      for (const reader of readers) reader.reject(error)
    } else if (reason === 'lease-unsure') {
      // Falls back to a quorum read, which is slower but equally safe.
      this.#queued.quorum.push(...readers)
      this.#options.wake()
    } else this.#parked.push(...readers)
    return true
  }

  applied(index: number): void {
    if (this.#behind.length === 0) return
    const reached = this.#behind.filter((batch) => batch.index <= index)
    if (reached.length === 0) return
    this.#behind = this.#behind.filter((batch) => batch.index > index)
    for (const { readers } of reached) for (const reader of readers) reader.resolve()
  }

  retry(): void {
    if (this.#parked.length === 0) return
    this.#queued.quorum.push(...this.#parked)
    this.#parked = []
    this.#options.wake()
  }

  get waitsForLeader(): boolean {
    return this.#parked.length > 0
  }

  /** Fails the reads that wait now. */
  failAll(reason: string): void {
    const rest = [this.#parked, this.#queued.quorum, this.#queued.lease, ...this.#inFlight.values()]
    for (const reader of [...rest, ...this.#behind.map(({ readers }) => readers)].flat()) {
      reader.reject(new UnavailableError(reason))
    }
    this.#inFlight.clear()
    this.#parked = []
    this.#behind = []
  }

  end(reason: string): void {
    this.#endReason = reason
    this.failAll(reason)
  }
}
