/**
 * A relay that tails the database's log, and reads the reported rows by primary key.
 *
 * The table remains the source of truth. If the stream is down, a destination is blocked or the backlog is too large, the
 * relay scans the table as usual. It returns to the stream after a scan that began while the stream was ready and left no rows
 * behind.
 */

import type { CommitStream } from '../../../core/ports/data/commit-stream.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { backoffMs } from '../../../core/runtime/backoff.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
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

const pendingMax = 10_000
/** The table is also scanned periodically, in case it was removed from the publication. */
const scanEveryMs = 60_000
const retryBackoff = { baseMs: 500, capMs: 30_000, jitter: 'equal' } as const

export function startStreamedRelay(options: StreamedRelayOptions): StreamedRelay {
  const { node, name, path, stream, relay, isHeld, wake } = options
  const { runtime, observer } = node
  const stopped = new AbortController()
  const { signal } = stopped
  const labels = { outbox: name }
  /** The rows that the stream has reported, and that have not been sent yet. */
  let pendingSeqs: string[] = []
  /** The stream is connected, and reports every commit from now on. */
  let isReady = false
  /** Every row that waits is in `pendingSeqs`, or will be reported. */
  let isComplete = false
  /** When the next periodic scan is due. */
  let scanAtMs = 0
  let walBytes = 0
  let failures = 0
  const task = `the commit stream of outbox "${name}"`
  const streamOutage = trackOutage(node, {
    task,
    fields: labels,
    failedEvent: 'outboxStreamLost',
    signal,
  })
  const removeSnapshot = observer.snapshot(`outboxes/${name}`, () => ({
    reads: isComplete ? 'stream' : 'table',
    walBytes,
    walBytesMax: stream.walBytesMax,
  }))

  function ready(): void {
    isReady = true
    failures = 0
    streamOutage.recovered()
    observer.event('outboxStreamStarted', labels)
    wake()
  }
  function committed(seqs: readonly string[]): void {
    if (pendingSeqs.length + seqs.length > pendingMax) isComplete = false
    else pendingSeqs.push(...seqs)
    wake()
  }
  function measured(bytes: number): void {
    walBytes = bytes
    observer.measure('outboxWalBytes', bytes, labels)
  }
  async function onStreamLost(error: unknown): Promise<void> {
    if (signal.aborted) return
    isReady = false
    isComplete = false
    walBytes = 0
    failures += 1
    wake()
    const retryMs = backoffMs(retryBackoff, runtime.random, 'outbox-stream', failures)
    streamOutage.failed(error, { retryMs })
    await sleep(runtime.timers, retryMs, { signal, background: true }).catch(() => {})
  }
  runtime.tasks.spawn(`stream of outbox ${name}`, async () => {
    const listener = { outbox: path, signal, ready, committed, measured }
    while (!signal.aborted && isHeld()) await stream.follow(runtime, listener).catch(onStreamLost)
  })

  return {
    async send() {
      const nowMs = runtime.clock.monotonicMs()
      const trustsStream = isComplete && nowMs < scanAtMs && !relay.hasRowsWaiting()
      if (trustsStream) {
        const batch = pendingSeqs.splice(0, batchMax)
        if (batch.length === 0) return 0
        const { rowCount, hasLeftRows } = await relay.send(isHeld, batch)
        if (hasLeftRows) isComplete = false
        observer.count('outboxStreamed', labels, rowCount)
        return batch.length
      }
      // The scan finds all rows that were reported so far. `isComplete` is set before it, so that an overflow or a lost
      // stream during the scan clears it again.
      pendingSeqs = []
      isComplete = isReady
      scanAtMs = nowMs + scanEveryMs
      const { rowCount, hasLeftRows } = await relay.send(isHeld)
      if (hasLeftRows) isComplete = false
      return rowCount
    },
    stop() {
      stopped.abort()
      removeSnapshot()
    },
  }
}
