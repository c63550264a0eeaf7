/**
 * Processes each partition's messages sequentially, and commits the checkpoint behind them. Partitions run concurrently, up to
 * `concurrency`.
 */

import { UnavailableError } from '../../../core/errors/errors.ts'
import type { LogPage, LogStore, Partition, StoredEntry } from '../../../core/ports/log-store.ts'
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
import { type HandledIds, loadHandledIds } from './handled-ids.ts'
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

/** Entries that stay held back are a failure, so that the stalled partition is reported. */
async function readPage(partition: Partition, isFailing: boolean): Promise<LogPage> {
  const page = await partition.read({ limit: pageMax, waitMs: isFailing ? 0 : waitMs })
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

  async function workOn(partition: Partition): Promise<void> {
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
        readPage(partition, storeOutage.isFailing),
      ).catch(() => undefined)
    const guard = createAttemptGuard(runtime, config.holdMaxMs, lost)
    const committer = createCheckpointCommitter(node, label, partition, ticker)
    const handle = createEntryHandler({
      config,
      partition: number,
      commit: committer.flush,
      guard,
      counter,
      withRetries,
      revoked,
      lost,
    })
    const earlier = idCache.take(number)
    let handledIds: HandledIds | undefined = earlier?.ids
    let position = earlier?.position

    /** The ids from an earlier assignment hold if no other consumer has been in between. */
    async function resume(first: StoredEntry): Promise<boolean> {
      const after = position
      const page = after && (await withRetries(() => store.read(name, number, after, { limit: 1 })))
      if (page && !page.missed && page.entries[0]?.position === first.position) return true
      position = undefined
      return loadIds(first)
    }
    async function loadIds(first: StoredEntry, windows: 1 | 2 = 1): Promise<boolean> {
      handledIds = await withRetries(() =>
        loadHandledIds(store, { log: name, partition: number, first, windows, signal: revoked }),
      )
      return handledIds !== undefined
    }
    /** @returns `false` if the partition must be released. */
    async function processEntry(entry: StoredEntry, isFirst: boolean): Promise<boolean> {
      if (handledIds?.isRepeat(entry) === 'unsure' && !(await loadIds(entry, 2))) return false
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
        await sleep(timers, unknownVersionMs, { signal: revoked }).catch(() => {})
        if (!revoked.aborted) onUnreadable()
        return false
      }
      committer.markDone(entry.position)
      position = entry.position
      return true
    }

    async function processAll(): Promise<void> {
      for (let isFirst = true; !revoked.aborted; ) {
        const page = await read()
        if (page?.missed) observer.event('entriesMissed', { group: label, partition: number })
        for (const entry of page?.entries ?? []) {
          if (revoked.aborted || (isFirst && !(await resume(entry)))) break
          if (!(await processEntry(entry, isFirst))) return
          // Commit now, so that this message is not blamed if the next one crashes the process.
          if (isFirst) await committer.flush()
          isFirst = false
        }
      }
    }
    await processAll()
    if (handledIds && position) idCache.put(number, { ids: handledIds, position })
    await committer.flush()
    guard.end()
  }

  return {
    async work(partition) {
      assigned.add(partition.number)
      try {
        await workOn(partition)
      } finally {
        assigned.delete(partition.number)
      }
    },
    partitions: () => [...assigned].sort((a, b) => a - b),
    running: slots.inUse,
  }
}
