/**
 * Processes each partition's messages sequentially, and commits the checkpoint behind them. Partitions run concurrently, up to
 * `concurrency`.
 */

import { UnavailableError } from '../../../core/errors/errors.ts'
import type {
  LogPage,
  LogStore,
  PageAdmission,
  Partition,
  Position,
  StoredEntry,
} from '../../../core/ports/log-store.ts'
import { openReadAhead } from '../../../core/primitives/calls/read-ahead.ts'
import { limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { retryUntilDone } from '../../../core/runtime/lifecycle/retry-loop.ts'
import { anySignal } from '../../../core/runtime/lifecycle/shared-signal.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { unreadableEventName } from '../queue/payloads.ts'
import { createAttemptCounter } from './attempt-counter.ts'
import { createAttemptGuard } from './attempt-guard.ts'
import { createCheckpointCommitter, createCommitTicker } from './checkpoint-commits.ts'
import { createEntryHandler } from './entry-handler.ts'
import { createHandledIdCache } from './handled-id-cache.ts'
import { type HandledIds, loadHandledIds, type ReadBackOptions } from './handled-ids.ts'
import { createIdSnapshots } from './id-snapshots.ts'
import { createPageBuffers, type PageBuffer, pageSize } from './page-buffers.ts'
import type { GroupConsumerConfig } from './types.ts'

export interface PartitionWorker {
  work(partition: Partition): Promise<void>
  /** Returns the partitions that are currently assigned. */
  partitions(): readonly number[]
  /** The number of handlers that are running. */
  running(): number
}

const pageMax = 100
const waitMs = 30_000
const storeBackoff = { baseMs: 100, capMs: 5_000, jitter: 'equal' } as const
/** A message of an unknown version waits for a process that knows it. */
const unknownVersionMs = 5_000
/** How long a rebalance may take beyond `ttlMs`. */
const rebalanceMs = 60_000
/** For each request that stores handled ids. A silent store must not hold up a rebalance or a shutdown. */
const saveTimeoutMs = 2_000

/** Entries that stay held back are a failure, so that the stalled partition is reported. */
async function readPage(
  partition: Partition,
  admission: PageAdmission,
  isFailing: boolean,
): Promise<LogPage> {
  const request = { limit: pageMax, sizeMax: pageSize, admission, waitMs: isFailing ? 0 : waitMs }
  const page = await partition.read(request)
  if (!page.isHeldBack) return page
  throw new UnavailableError(
    'its messages are held back by an open transaction or a quota on the server',
  )
}

/**
 * @param halted aborts handlers that did not end in time when the consumer stops.
 * @param onUnreadable is called when a partition is released at a message of an unknown version or codec.
 */
export function createPartitionWorker<Payload>(
  config: GroupConsumerConfig<Payload>,
  store: LogStore,
  halted: AbortSignal,
  onUnreadable: () => void,
): PartitionWorker {
  const { log, label, payloads, slots } = config
  const { node, name } = log
  const { runtime, observer } = node
  const { timers } = runtime
  const ticker = createCommitTicker(timers)
  const assigned = new Set<number>()
  const idCache = createHandledIdCache(timers, config.ttlMs + rebalanceMs, halted)
  const createBuffer = createPageBuffers(openReadAhead(runtime), slots.count)

  async function workOn(partition: Partition, buffer: PageBuffer): Promise<void> {
    const { number, revoked } = partition
    const lost = anySignal([partition.lost, halted])
    const counter = createAttemptCounter(() => node.port('records'), runtime.clock, label, number)
    const task = `partition ${number} of group "${label}"`
    const fields = { group: label, partition: number }
    const storeOutage = trackOutage(node, {
      task,
      fields,
      failedEvent: 'partitionDelayed',
      signal: revoked,
    })
    const retry = {
      outage: storeOutage,
      signal: revoked,
      backoff: storeBackoff,
      stream: 'topic-store',
      background: true,
    }
    // Both reject only when the partition is revoked.
    const withRetries = <Result>(call: () => Promise<Result>): Promise<Result | undefined> =>
      retryUntilDone(runtime, retry, call).catch(() => undefined)
    const read = (): Promise<LogPage | undefined> =>
      retryUntilDone(runtime, { ...retry, isLongRunning: true }, () =>
        readPage(partition, buffer, storeOutage.isFailing),
      ).catch(() => undefined)
    const pause = (delayMs: number): Promise<void> =>
      buffer.standAside(sleep(timers, delayMs, { signal: revoked }).catch(() => {}))
    const guard = createAttemptGuard(runtime, config.holdMaxMs, lost)
    const committer = createCheckpointCommitter(node, label, partition, ticker)
    const handle = createEntryHandler({
      config,
      partition: number,
      commit: committer.flush,
      guard,
      counter,
      withRetries,
      pause,
      revoked,
      lost,
    })
    const snapshots = createIdSnapshots(node, label, number)
    const earlier = idCache.take(number)
    let handledIds: HandledIds | undefined = earlier?.ids
    let position = earlier?.position

    /** The ids from an earlier assignment hold if no other consumer has been in between. */
    async function resume(first: StoredEntry): Promise<boolean> {
      const after = position
      const page = after && (await withRetries(() => store.read(name, number, after, { limit: 1 })))
      if (page && !page.missed && page.entries[0]?.position === first.position) return true
      position = undefined
      return loadIds(first, 'snapshot')
    }
    async function loadIds(first: StoredEntry, reach: ReadBackOptions['reach']): Promise<boolean> {
      const options = { log: name, partition: number, first, snapshots, reach, signal: revoked }
      handledIds = await withRetries(() => loadHandledIds(store, options))
      return handledIds !== undefined
    }
    async function prepareIds(ids: HandledIds, entry: StoredEntry): Promise<boolean> {
      return (await withRetries(() => ids.prepare(entry))) || loadIds(entry, 'one window')
    }
    /** @returns `false` if the partition must be released. */
    async function processEntry(entry: StoredEntry, isFirst: boolean): Promise<boolean> {
      if (handledIds?.isPrepared(entry) === false && !(await prepareIds(handledIds, entry)))
        return false
      if (handledIds?.isRepeat(entry) === 'unsure' && !(await loadIds(entry, 'two windows')))
        return false
      const isNew =
        !handledIds?.isRepeat(entry) ||
        (await withRetries(() => config.dead.freedIds.admit(entry, number)))
      if (isNew === undefined) return false
      if (!isNew) observer.count('topicRepeated', { group: label })
      else if (payloads.canDecode(entry)) {
        if (!(await handle(entry, isFirst))) return false
        handledIds?.add(entry)
      } else {
        const event = { queue: label, id: entry.id, retryMs: unknownVersionMs }
        observer.event(unreadableEventName(payloads, entry), event)
        await pause(unknownVersionMs)
        if (!revoked.aborted) onUnreadable()
        return false
      }
      committer.markDone(entry.position)
      position = entry.position
      return true
    }

    let isFirst = true
    /**
     * A function of its own, so that nothing refers to the page while the next read waits.
     * @returns `false` if the partition must be released.
     */
    async function processPage(): Promise<boolean> {
      const { entries = [], missed = false } = (await read()) ?? {}
      buffer.hold(entries)
      if (missed) observer.event('entriesMissed', { group: label, partition: number })
      for (const entry of entries) {
        if (revoked.aborted || (isFirst && !(await resume(entry)))) return false
        if (!(await processEntry(entry, isFirst))) return false
        // Commit now, so that this message is not blamed if the next one crashes the process.
        if (isFirst) await committer.flush()
        isFirst = false
      }
      return true
    }
    while (!revoked.aborted && (await processPage())) buffer.release()
    await committer.flush()
    guard.end()
    if (handledIds === undefined || position === undefined) return
    await saveIds(number, handledIds, position, lost)
    idCache.put(number, { ids: handledIds, position })
  }

  /** After a failure the next owner reads the ids back from the log, so there is no retry. */
  async function saveIds(
    partition: number,
    ids: HandledIds,
    position: Position,
    lost: AbortSignal,
  ): Promise<void> {
    if (lost.aborted) return
    const task = `the handover of partition ${partition} of group "${label}"`
    const outage = trackOutage(node, { task, fields: { group: label, partition }, signal: lost })
    const limit = {
      subject: task,
      signal: lost,
      timeoutMs: saveTimeoutMs,
      outcome: 'unknown',
    } as const
    await ids.save(position, (call) => limitCall(runtime, limit, call)).catch(outage.failed)
  }

  return {
    async work(partition) {
      assigned.add(partition.number)
      const buffer = createBuffer(partition.revoked)
      try {
        await workOn(partition, buffer)
      } finally {
        buffer.release()
        assigned.delete(partition.number)
      }
    },
    partitions: () => [...assigned].sort((a, b) => a - b),
    running: slots.inUse,
  }
}
