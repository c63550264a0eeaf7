/**
 * The relay's main loop. Of the processes that define an outbox on a database, the holder of a lease sends, and another takes over if it
 * crashes.
 *
 * The holder may meet rows for a destination that it does not define, as during a deploy. It then gives the lease up after
 * a backoff, a handover, so that a process that defines the destination gets its turn.
 */

import type { CommitStream } from '../../../core/ports/data/commit-stream.ts'
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { runWithLease } from '../../../core/primitives/lease/leased-loop.ts'
import { exponentialMs } from '../../../core/runtime/backoff.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import { settledWithin, sleep } from '../../../core/runtime/sleep.ts'
import { responseTimeoutMs } from '../dispatch/engine-timeout.ts'
import { DeadRows } from './dead-rows.ts'
import { Relay } from './relay.ts'
import type { RelayLeases } from './relay-lease.ts'
import type { RemoteDestination } from './remote-destination.ts'
import type { startRemoteRelay } from './remote-relay.ts'
import { startStreamedRelay } from './streamed-relay.ts'

/** The idle poll interval. Notifications can be lost, and some databases have none. */
const idleMs = 5_000
/** On MySQL a batch of one row costs several times the transaction that wrote it, so a steady sender's rows are gathered. */
const mysqlEveryMs = 10
/** A relay that cannot send to some destination gives way after this long, because another process may define it. */
const handoverBackoff = { baseMs: 4_000, capMs: 30_000 }
/** How long a relay that gives way waits for its batches. A silent destination must not keep the others waiting. */
const handoverDrainMs = 250
/** Without a wait queue, a relay that gives way must not ask again at once. */
const handoverPauseMs = 1_000
/** A failure after this long is a new outage, whose backoff starts again. */
const healthyMs = 30_000
/** After the last message, the poll interval grows to `idleMs`. */
const pollBackoff = { baseMs: 50, capMs: idleMs }

/** What an outbox with `to` needs. It is passed in, so that a bundle with only jobs omits that code. */
export interface RemoteRoute {
  readonly target: string
  readonly destination: RemoteDestination
  readonly startRelay: typeof startRemoteRelay
}

export interface RelayLoopOptions {
  readonly node: HoldfastNode
  readonly name: string
  /** The name of the outbox in its rows and notifications. */
  readonly path: string
  readonly database: DatabaseStore
  readonly stream: CommitStream | undefined
  readonly remote: RemoteRoute | undefined
  readonly everyMs: number | undefined
  readonly holdsKeys: boolean
  readonly hasIndex: boolean
  /** Whether the store of leases grants a released lease to a process that has been waiting. */
  readonly hasWaitQueue: boolean
  readonly leases: RelayLeases
  readonly signal: AbortSignal
}

/** Runs until `signal` aborts. Never rejects. */
export async function relayLoop(options: RelayLoopOptions): Promise<void> {
  const { node, name, path, database, stream, remote, leases, signal } = options
  const everyMs = options.everyMs ?? (database.dialect === 'mysql' ? mysqlEveryMs : 0)
  const { clock, timers } = node.runtime
  const wakes = notifier(timers)
  const task = `the relay of outbox "${name}"`
  const outageOptions = { task, fields: { outbox: name }, responseTimeoutMs, signal }
  const relayOutage = trackOutage(node, { ...outageOptions, failedEvent: 'outboxRelayFailed' })
  const run: DatabaseStore['run'] = (statement) => relayOutage.watch(database.run(statement))
  const watched = { dialect: database.dialect, run }
  const deadRows = new DeadRows({ ...options, database: watched })
  const relay = new Relay({
    ...options,
    database: watched,
    deadRows,
    remoteTarget: remote?.target,
    wake: wakes.notify,
  })
  /** The handovers in a row, since the relay last knew every destination. */
  let handovers = 0
  const unlisten = database.listen(path, wakes.notify)
  await runWithLease(node.runtime, {
    leases: leases.holder,
    name: leases.name,
    signal,
    label: 'outbox-relay',
    async work(isElected, resetBackoff, lease) {
      await relayAsHolder(isElected, resetBackoff)
      if (!relay.hasUnknownDestination() || options.hasWaitQueue) return
      await lease.release()
      await pause(handoverPauseMs)
    },
    onError: (error, retryMs) => relayOutage.failed(error, { retryMs }),
  })
  unlisten()

  /** Runs for one tenure of the lease, and ends with it or for a handover. */
  async function relayAsHolder(isHeld: () => boolean, resetBackoff: () => void): Promise<void> {
    const startMs = clock.monotonicMs()
    relay.onTakeover()
    const remoteRelay = remote?.startRelay({ ...options, ...remote, deadRows, isHeld })
    const streamed =
      stream && startStreamedRelay({ node, name, path, stream, relay, isHeld, wake: wakes.notify })
    try {
      await relayWhile(isHeld, () => {
        remoteRelay?.poll()
        return streamed ? streamed.send() : relay.send(isHeld).then(({ rowCount }) => rowCount)
      })
    } finally {
      if (clock.monotonicMs() - startMs > healthyMs) resetBackoff()
      streamed?.stop()
      await remoteRelay?.stop()
      await (signal.aborted
        ? relay.settled()
        : settledWithin(timers, handoverDrainMs, relay.settled()))
    }
  }

  /** Sends while there are rows, and otherwise waits for a notification or the next poll. It returns early for a handover. */
  async function relayWhile(isHeld: () => boolean, send: () => Promise<number>): Promise<void> {
    let handoverAtMs: number | undefined
    let emptyPolls = 0
    while (isHeld()) {
      // Cleared before the read, so that a notification during the read causes another.
      wakes.clear()
      relay.throwFailure()
      const rowCount = await send()
      relay.throwFailure()
      relayOutage.recovered()
      emptyPolls = rowCount > 0 ? 0 : emptyPolls + 1
      if (everyMs > 0 && rowCount > 0 && !relay.hasBacklog()) await pause(everyMs)
      if (rowCount > 0) continue
      if (!relay.hasUnknownDestination()) {
        handoverAtMs = undefined
        handovers = 0
      } else if (handoverAtMs === undefined) {
        handovers += 1
        handoverAtMs = clock.monotonicMs() + exponentialMs(handoverBackoff, handovers)
      }
      const leftMs = (handoverAtMs ?? Number.POSITIVE_INFINITY) - clock.monotonicMs()
      if (leftMs <= 0) return
      const timeoutMs = Math.min(nextPollMs(relay, emptyPolls), Math.ceil(leftMs))
      await wakes.wait({ timeoutMs, signal, background: true })
    }
  }

  async function pause(durationMs: number): Promise<void> {
    await sleep(timers, durationMs, { signal, background: true }).catch(() => {})
  }
}

function nextPollMs(relay: Relay, emptyPolls: number): number {
  return Math.min(exponentialMs(pollBackoff, emptyPolls), relay.pausedMs() + 1)
}
