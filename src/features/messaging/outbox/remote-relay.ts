/**
 * The relay from an outbox to a service. Unlike a queue, a service can fail or hang on one message and accept the next, so
 * each key has its own backoff, and nothing waits for a batch.
 *
 * `scan` lists the table and appends each new row to the lane of its key. Each lane has one `drain`, which is either running or
 * waiting for the lane's timer, and sends the rows in order. An error of the database, or the loss of the lease, ends the whole
 * relay, and the next one starts from the table.
 *
 * The epoch changes when dead rows return to the outbox. They belong before the rows in the lanes, so the lanes of an older
 * epoch stop, and are built again.
 */

import { isRefusal, outcomeOf, UnavailableError } from '../../../core/errors/errors.ts'
import { retryAfterMsOf } from '../../../core/errors/retry-after.ts'
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { CallSlots } from '../../../core/primitives/calls/call-slots.ts'
import { StalledCalls } from '../../../core/primitives/calls/stalled-calls.ts'
import { backoffMs } from '../../../core/runtime/backoff.ts'
import type { Timer } from '../../../core/runtime/clock.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import type { DeadRows, KeyedRow } from './dead-rows.ts'
import type { Destination } from './destination.ts'
import { deleteRows, parseKey, parseRow, type RowKey, selectBySeq } from './outbox-table.ts'
import { batchMax } from './relay.ts'
import { parseOrderKey, sendStored } from './stored-message.ts'
import { selectKeys } from './target-index.ts'
import { retryBackoff } from './target-pauses.ts'

/** The waiting rows of one key, or one row without a key. */
interface Lane {
  readonly name: string
  readonly rows: RowKey[]
  /** From `DeadRows.refresh`. */
  readonly epoch: number
  failures: number
  timer?: Timer
}

/** Later rows wait in the table until some of these are sent. Rows that wait for a retry do not count. */
const windowSize = 10_000
/** Including those. A key is part of the stored message, so only the relay's memory can tell which rows to pass. */
const trackedMax = 250_000
/** For first attempts, and again for retries, so that bad messages cannot take every slot. First attempts that hang do not count. */
const slotsMax = 32
/** A failed retry keeps its slot for this long, which limits the load on a service that is down. */
const cooldownMs = 500

export interface RemoteRelay {
  /** Looks for new rows in the background. @throws the failure that has ended this relay. */
  poll(): void
  /** Resolves when no request is in flight. */
  stop(): Promise<void>
}

export interface RemoteRelayOptions {
  readonly node: HoldfastNode
  readonly name: string
  readonly path: string
  readonly database: Pick<DatabaseStore, 'dialect' | 'run'>
  readonly deadRows: DeadRows
  readonly signal: AbortSignal
  readonly target: string
  readonly destination: Destination<unknown>
  isHeld(): boolean
}

/** Calls that are made while a statement runs share the next one. After a failure, all calls fail. */
function batched<Result>(run: (rows: readonly RowKey[]) => Promise<Result>) {
  const waiting: RowKey[] = []
  let last: Promise<Result> | undefined
  return (row: RowKey): Promise<Result> => {
    waiting.push(row)
    if (waiting.length === 1 || last === undefined)
      last = Promise.resolve(last).then(() => run(waiting.splice(0)))
    return last
  }
}

const keyText = ({ seq, id, at }: RowKey): string => `${seq} ${at} ${id}`

export function startRemoteRelay(options: RemoteRelayOptions): RemoteRelay {
  const { node, name, path, database, target, destination, deadRows } = options
  const { timers, random } = node.runtime
  const stopped = new AbortController()
  const { signal } = stopped
  const wakes = notifier(timers)
  /** The rows that are in a lane, by `keyText`. */
  const known = new Set<string>()
  const lanes = new Map<string, Lane>()
  /** The lanes whose first row has failed. They use `retrySlots`. */
  const failing = new Set<Lane>()
  const running = new Set<Promise<unknown>>()
  const limits = { concurrency: slotsMax, waitingMax: Number.POSITIVE_INFINITY }
  const queueName = `outbox/${name}/${target}`
  const firstSlots = new CallSlots(node, { ...limits, name: queueName })
  const retrySlots = new CallSlots(node, { ...limits, name: `${queueName}/retries` })
  const stalled = new StalledCalls(node.runtime, () =>
    firstSlots.queue.setConcurrency(slotsMax + stalled.count),
  )
  const loadShared = batched(load)
  const deleteShared = batched((rows) => database.run(deleteRows(database.dialect, path, rows)))
  const outageOptions = {
    task: `the relay of outbox "${name}" to ${destination.name}`,
    fields: { outbox: name, to: destination.name },
    signal: options.signal,
  }
  const outage = trackOutage(node, { ...outageOptions, failedEvent: 'outboxDeliveryFailed' })
  const fullWindow = trackOutage(node, { ...outageOptions, failedEvent: 'outboxBlocked' })

  /** Once false, it stays false even if the lease is renewed late, because the lanes that have stopped would not resume. */
  function isActive(): boolean {
    if (!signal.aborted && !options.isHeld())
      stopped.abort(new UnavailableError('its lease expired'))
    return !signal.aborted
  }

  function track(work: Promise<void>): void {
    const tracked: Promise<unknown> = work
      .catch((error: unknown) => stopped.abort(error))
      .then(() => running.delete(tracked))
    running.add(tracked)
  }

  /** @throws a row is under an unknown secret, which the next relay may have. */
  async function load(keys: readonly RowKey[]) {
    const seqs = keys.map(({ seq }) => seq)
    const readable: KeyedRow[] = []
    for (const row of (await database.run(selectBySeq(path, seqs))).rows.map(parseRow)) {
      try {
        const message = node.encryption.decrypt(row.message, ['outbox', name, target, row.id])
        readable.push({ ...row, message, key: parseOrderKey(message) })
      } catch (error) {
        if (outcomeOf(error) !== 'invalid') throw error
        await deadRows.add(row, error)
      }
    }
    return readable
  }

  /** @returns the delay before a retry, or `undefined` if the row has left the outbox or its epoch has ended. */
  async function sendFirst(lane: Lane): Promise<number | undefined> {
    // Lanes keep no payloads in memory, and another relay may have sent the row.
    const first = lane.rows[0] as RowKey
    const row = (await loadShared(first)).find((one) => keyText(one) === keyText(first))
    if (row === undefined || !deadRows.isCurrent(lane.epoch)) return undefined
    if (deadRows.isBehind(row)) {
      await deadRows.addFollower(row, lane.epoch)
      return undefined
    }
    const endRequest = failing.has(lane) ? undefined : stalled.begin(() => row.message.length)
    try {
      await sendStored(node, destination, row, false)
      endRequest?.(true)
    } catch (error) {
      endRequest?.(false)
      if (isRefusal(error) && deadRows.hasRoomFor(row)) {
        await deadRows.add(row, error)
        return undefined
      }
      const retryMs = retryAfterMsOf(error) || nextBackoffMs(lane)
      outage.failed(error, { id: row.id, retryMs: Math.round(retryMs) })
      return retryMs
    }
    await deleteShared(first)
    node.observer.count('outboxSent', { outbox: name }, 1)
    return undefined
  }

  function nextBackoffMs(lane: Lane): number {
    lane.failures += 1
    return backoffMs(retryBackoff, random, 'outbox-pause', lane.failures)
  }

  async function drain(lane: Lane): Promise<void> {
    while (lane.rows.length > 0) {
      const slots = failing.has(lane) ? retrySlots : firstSlots
      const slot = await slots.acquire({})
      try {
        if (!isActive() || !deadRows.isCurrent(lane.epoch)) return
        const retryMs = await sendFirst(lane)
        if (retryMs !== undefined) {
          failing.add(lane)
          lane.timer = timers.schedule(retryMs, () => track(drain(lane)))
          if (slots === retrySlots) await sleep(timers, cooldownMs)
          return
        }
      } finally {
        slots.release(slot)
      }
      known.delete(keyText(lane.rows.shift() as RowKey))
      lane.failures = 0
      failing.delete(lane)
      if (failing.size === 0 && outage.isFailing) outage.recovered()
    }
    lanes.delete(lane.name)
  }

  /** Counts the rows that wait for a retry, and warns if they are many. */
  function checkStuck(): number {
    let count = 0
    for (const { rows } of failing) count += rows.length
    const message = `${count} messages wait for retries. They delay other keys, and ${trackedMax} block them`
    if (count < windowSize) fullWindow.recovered()
    else fullWindow.failed(new UnavailableError(message))
    return count
  }

  /** Rows that return from the dead letters belong before those in the lanes. */
  async function clearLanes(): Promise<void> {
    await Promise.all(running)
    for (const { timer } of lanes.values()) timer?.cancel()
    for (const collection of [lanes, failing, known]) collection.clear()
  }

  function enqueue({ seq, id, at, key }: KeyedRow, epoch: number): void {
    const laneName = key === undefined ? `#${seq}` : `:${key}`
    const lane = lanes.get(laneName) ?? { name: laneName, rows: [], epoch, failures: 0 }
    lanes.set(laneName, lane)
    known.add(keyText({ seq, id, at }))
    lane.rows.push({ seq, id, at })
    if (lane.rows.length === 1) track(drain(lane))
  }

  async function scan(): Promise<void> {
    let lastEpoch = 0
    while (isActive()) {
      const epoch = await deadRows.refresh()
      if (epoch !== lastEpoch) await clearLanes()
      lastEpoch = epoch
      const stuckWindows = Math.round(checkStuck() / windowSize)
      const limit = Math.min(trackedMax, windowSize * (1 + stuckWindows))
      // One statement, so that no row is seen without the earlier ones of its key.
      const { rows } = await database.run(selectKeys(database.dialect, path, target, limit))
      const unseen = rows.map(parseKey).filter((row) => !known.has(keyText(row)))
      while (unseen.length > 0 && isActive()) {
        for (const row of await load(unseen.splice(0, batchMax))) enqueue(row, epoch)
      }
      // A long backlog is listed less often.
      if (rows.length > batchMax) await sleep(timers, Math.ceil(rows.length / 10), { signal })
      if (rows.length < limit) await wakes.wait({ signal })
    }
  }

  const scanning = scan().catch((error: unknown) => stopped.abort(error))
  return {
    poll() {
      signal.throwIfAborted()
      wakes.notify()
    },
    async stop() {
      stopped.abort()
      await scanning
      await Promise.all(running)
      for (const { timer } of lanes.values()) timer?.cancel()
      firstSlots.queue.close()
      retrySlots.queue.close()
    },
  }
}
