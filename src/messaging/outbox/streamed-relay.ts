/**
 * A relay that tails the database's log, and reads the reported rows by primary key.
 *
 * The table remains the source of truth. If the stream is down, a destination is blocked or the backlog is too large, the
 * relay scans the table as usual. It returns to the stream after a scan that began while the stream was ready and left no rows
 * behind.
 */

import type { CommitStream } from '../../ports/data/commit-stream.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import { backoffMs } from '../../runtime/backoff.ts'
import { trackOutage } from '../../runtime/lifecycle/outage.ts'
import { sleep } from '../../runtime/sleep.ts'
import { batchMax, type Relay } from './relay.ts'

export interface StreamedRelay {
  /** @returns 0 if there was nothing to do. */
  send(): Promise<number>
  stop(): void
}

interface StreamedRelayOptions {
  readonly node: HoldfastNode
  readonly name: string
  readonly path: string
  readonly stream: CommitStream
  readonly relay: Relay
  isHeld(): boolean
  wake(): void
}

const numbersMax = 10_000
/** The table is also scanned periodically, in case it was removed from the publication. */
const searchEveryMs = 60_000
const afterFailure = { baseMs: 500, capMs: 30_000, jitter: 'equal' } as const

export function streamedRelay(options: StreamedRelayOptions): StreamedRelay {
  const { node, name, path, stream, relay, isHeld, wake } = options
  const { runtime, observer } = node
  const stopped = new AbortController()
  const { signal } = stopped
  const labels = { outbox: name }
  let numbers: string[] = []
  let isReady = false
  /** Every row that waits is in `numbers`, or will be reported. */
  let isComplete = false
  let searchAtMs = 0
  let walBytes = 0
  let failures = 0
  const task = `the commit stream of outbox "${name}"`
  const following = trackOutage(node, {
    task,
    fields: labels,
    failedEvent: 'outboxStreamLost',
    signal,
  })
  const withdraw = observer.snapshot(`outboxes/${name}`, () => ({
    reads: isComplete ? 'stream' : 'table',
    walBytes,
    walBytesMax: stream.walBytesMax,
  }))

  function ready(): void {
    isReady = true
    failures = 0
    following.recovered()
    observer.event('outboxStreamStarted', labels)
    wake()
  }
  function committed(more: readonly string[]): void {
    if (numbers.length + more.length > numbersMax) isComplete = false
    else numbers.push(...more)
    wake()
  }
  function measured(bytes: number): void {
    walBytes = bytes
    observer.measure('outboxWalBytes', bytes, labels)
  }
  async function lost(error: unknown): Promise<void> {
    if (signal.aborted) return
    isReady = false
    isComplete = false
    walBytes = 0
    failures += 1
    wake()
    const retryMs = backoffMs(afterFailure, runtime.random, 'outbox-stream', failures)
    following.failed(error, { retryMs })
    await sleep(runtime.timers, retryMs, { signal, background: true }).catch(() => {})
  }
  runtime.tasks.spawn(`stream of outbox ${name}`, async () => {
    const listener = { outbox: path, signal, ready, committed, measured }
    while (!signal.aborted && isHeld()) await stream.follow(runtime, listener).catch(lost)
  })

  return {
    async send() {
      const nowMs = runtime.clock.monotonicMs()
      // A pause means that rows were left behind.
      if (isComplete && nowMs < searchAtMs && relay.pausedMs() === Number.POSITIVE_INFINITY) {
        const batch = numbers.splice(0, batchMax)
        if (batch.length > 0)
          observer.count('outboxStreamed', labels, await relay.send(isHeld, batch))
        return batch.length
      }
      numbers = []
      isComplete = isReady
      searchAtMs = nowMs + searchEveryMs
      const found = await relay.send(isHeld)
      if (found === batchMax) isComplete = false
      return found
    },
    stop() {
      stopped.abort()
      withdraw()
    },
  }
}
