/**
 * Tracks read barriers. All readers of one tick share a read index request, which is safe because it is sent after they all
 * began. Reads have no effect, so a failed request is retried.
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

export interface PendingReads {
  wait(by: ReadMode, options: WaitOptions): Promise<void>
  /** Returns the requests to send now. */
  take(): readonly ReadIndexRequest[]
  onReadIndex(id: string, index: number, applied: number): void
  /** @returns `false` if the id is not of a read. */
  refused(id: string, reason: Refusal): boolean
  applied(index: number): void
  retry(): void
  readonly waitsForLeader: boolean
  /** Fails the reads that wait now. */
  failAll(reason: string): void
  end(reason: string): void
}

export interface PendingReadOptions {
  readonly readsMax: number
  wake(): void
}

export function pendingReads(runtime: Runtime, options: PendingReadOptions): PendingReads {
  type Readers = CancellableWait<void>[]
  // The prefix keeps a response from before a restart from matching a new request.
  const idPrefix = runtime.random.id('raft-reads').slice(0, 16)
  const queued: Record<ReadMode, Readers> = { quorum: [], lease: [] }
  const inFlight = new Map<string, Readers>()
  let parked: Readers = []
  /** Readers that have their read index, and wait until it is applied here. */
  let behind: { readonly index: number; readonly readers: Readers }[] = []
  let count = 0
  let requestCount = 0
  let endReason: string | undefined

  function failAll(reason: string): void {
    const rest = [parked, queued.quorum, queued.lease, ...inFlight.values()]
    for (const reader of [...rest, ...behind.map(({ readers }) => readers)].flat()) {
      reader.reject(new UnavailableError(reason))
    }
    inFlight.clear()
    parked = []
    behind = []
  }

  return {
    wait(by, wait) {
      if (endReason !== undefined) throw new UnavailableError(endReason)
      if (wait.signal?.aborted) throw new CancelledError('the wait was aborted before it began')
      if (count >= options.readsMax) throw new LimitExceededError(`${count} reads wait already`)
      count += 1
      const reader = cancellableWait<void>(
        runtime,
        wait,
        (why) =>
          why === 'timeout'
            ? new UnavailableError('no quorum answered in time')
            : new CancelledError('the wait was aborted'),
        () => {
          count -= 1
        },
      )
      queued[by].push(reader)
      options.wake()
      return reader.promise
    },
    take() {
      const taken: ReadIndexRequest[] = []
      for (const by of ['quorum', 'lease'] as const) {
        const readers = queued[by].filter(({ over }) => !over)
        queued[by] = []
        if (readers.length === 0) continue
        requestCount += 1
        const id = `${idPrefix}-r${requestCount}`
        inFlight.set(id, readers)
        taken.push({ id, by })
      }
      return taken
    },
    onReadIndex(id, index, applied) {
      const readers = inFlight.get(id)
      if (readers === undefined) return
      inFlight.delete(id)
      if (index > applied) behind.push({ index, readers })
      else for (const reader of readers) reader.resolve()
    },
    refused(id, reason) {
      const readers = inFlight.get(id)
      if (readers === undefined) return false
      inFlight.delete(id)
      if (reason === 'full') {
        const error = new UnavailableError('the leader has too many reads waiting')
        for (const reader of readers) reader.reject(error)
      } else if (reason === 'lease-unsure') {
        // Falls back to a quorum read, which is slower but equally safe.
        queued.quorum.push(...readers)
        options.wake()
      } else parked.push(...readers)
      return true
    },
    applied(index) {
      if (behind.length === 0) return
      const reached = behind.filter((batch) => batch.index <= index)
      if (reached.length === 0) return
      behind = behind.filter((batch) => batch.index > index)
      for (const { readers } of reached) for (const reader of readers) reader.resolve()
    },
    retry() {
      if (parked.length === 0) return
      queued.quorum.push(...parked)
      parked = []
      options.wake()
    },
    get waitsForLeader() {
      return parked.length > 0
    },
    failAll,
    end(reason) {
      endReason = reason
      failAll(reason)
    },
  }
}
