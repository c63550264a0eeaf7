/**
 * The relay's main loop. Of the processes that define an outbox, the holder of a lease sends, and another takes over if it
 * crashes.
 */

import type { CommitStream } from '../../ports/data/commit-stream.ts'
import type { DatabaseStore } from '../../ports/database-store.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import type { LeaseHolder } from '../../primitives/lease/lease-holder.ts'
import { runWithLease } from '../../primitives/lease/leased-loop.ts'
import { exponentialMs } from '../../runtime/backoff.ts'
import { trackOutage } from '../../runtime/lifecycle/outage.ts'
import { notifier } from '../../runtime/notifier.ts'
import { sleep } from '../../runtime/sleep.ts'
import { answerWithinMs } from '../dispatch/engine-timeout.ts'
import { batchMax, outboxRelay, type Relay } from './relay.ts'
import { streamedRelay } from './streamed-relay.ts'

/** The idle poll interval. Notifications can be lost, and some databases have none. */
const idleMs = 5_000
/** After the last message, the poll interval grows to `idleMs`. */
const looks = { baseMs: 50, capMs: idleMs }

export interface RelayLoopOptions {
  readonly node: HoldfastNode
  readonly name: string
  /** The name of the outbox in its rows and notifications. */
  readonly path: string
  readonly database: DatabaseStore
  readonly stream: CommitStream | undefined
  readonly everyMs: number
  readonly leases: LeaseHolder
  readonly over: AbortSignal
}

/** Runs until `over` aborts. Never rejects. */
export async function relayLoop(options: RelayLoopOptions): Promise<void> {
  const { node, name, path, database, stream, everyMs, leases, over } = options
  const { timers } = node.runtime
  const wakes = notifier(timers)
  const task = `the relay of outbox "${name}"`
  const reported = { task, fields: { outbox: name }, answerWithinMs, signal: over }
  const relaying = trackOutage(node, { ...reported, failedEvent: 'outboxRelayFailed' })
  const run: DatabaseStore['run'] = (statement) => relaying.watch(database.run(statement))
  const relay = outboxRelay(node, name, path, { run }, over)
  const unlisten = database.listen(path, wakes.notify)
  await runWithLease(node.runtime, {
    leases,
    name: `outbox/${name}`,
    signal: over,
    label: 'outbox-relay',
    async work(isHeld) {
      relay.tookOver()
      if (stream === undefined) return relayWhile(isHeld, () => relay.send(isHeld))
      const streamed = streamedRelay({
        node,
        name,
        path,
        stream,
        relay,
        isHeld,
        wake: wakes.notify,
      })
      await relayWhile(isHeld, streamed.send).finally(streamed.stop)
    },
    onError: (error, retryMs) => relaying.failed(error, { retryMs }),
  })
  unlisten()

  async function relayWhile(isHeld: () => boolean, send: () => Promise<number>): Promise<void> {
    for (let emptyLooks = 0; isHeld(); ) {
      wakes.clear()
      const found = await send()
      relaying.recovered()
      emptyLooks = found > 0 ? 0 : emptyLooks + 1
      if (everyMs > 0 && found > 0 && found < batchMax) await pause(everyMs)
      if (found > 0) continue
      // Release the lease after the pause, because a process that defines the queue may be waiting for it.
      if (relay.lacksQueue()) return pause(idleMs)
      await wakes.wait({ timeoutMs: nextLookMs(relay, emptyLooks), signal: over, background: true })
    }
  }

  async function pause(durationMs: number): Promise<void> {
    await sleep(timers, durationMs, { signal: over, background: true }).catch(() => {})
  }
}

function nextLookMs(relay: Relay, emptyLooks: number): number {
  return Math.min(exponentialMs(looks, emptyLooks), relay.pausedMs() + 1)
}
