/**
 * Processes each partition's messages sequentially, and commits the checkpoint behind them. Partitions run concurrently, up to
 * `concurrency`.
 */

import type { LogPage, LogStore, Partition, StoredEntry } from '../../ports/log-store.ts'
import { trackOutage } from '../../runtime/lifecycle/outage.ts'
import { retryUntilDone } from '../../runtime/lifecycle/retry-loop.ts'
import { sleep } from '../../runtime/sleep.ts'
import { unknownEventOf } from '../queue/payloads.ts'
import { attemptGuard } from './attempt-guard.ts'
import { attemptNotes } from './attempt-notes.ts'
import { checkpointCommits, commitPace } from './checkpoint-commits.ts'
import type { GroupPlan } from './contract.ts'
import { entryHandler } from './entry-handler.ts'
import { type HandledIds, handledIds } from './handled-ids.ts'
import { keptIds } from './kept-ids.ts'
import { slots } from './slots.ts'

export interface PartitionWorker {
  work(part: Partition): Promise<void>
  /** Returns the partitions that are currently assigned. */
  partitions(): readonly number[]
}

const pageMax = 100
const waitMs = 30_000
const storePause = { baseMs: 100, capMs: 5_000, jitter: 'equal' } as const
/** A message of an unknown version waits for a process that knows it. */
const unknownVersionMs = 5_000
/** How long a rebalance may take beyond `ttlMs`. */
const rebalanceMs = 60_000

/**
 * @param halted aborts handlers that did not end in time when the consumer stops.
 * @param onUnreadable is called when a partition is given back at a message of an unknown version or codec.
 */
export function partitionWorker<Payload>(
  plan: GroupPlan<Payload>,
  store: LogStore,
  halted: AbortSignal,
  onUnreadable: () => void,
): PartitionWorker {
  const { log, label, payloads, concurrency } = plan
  const { node, name } = log
  const { runtime, observer } = node
  const { timers } = runtime
  const free = slots(concurrency)
  const pace = commitPace(timers)
  const current = new Set<number>()
  const kept = keptIds(timers, plan.ttlMs + rebalanceMs, halted)

  async function workOn(part: Partition): Promise<void> {
    const { number, revoked } = part
    const lost = AbortSignal.any([part.lost, halted])
    const notes = attemptNotes(() => node.port('records'), label, number)
    const task = `partition ${number} of group "${label}"`
    const fields = { group: label, partition: number }
    const delayed = trackOutage(node, {
      task,
      fields,
      failedEvent: 'partitionDelayed',
      signal: revoked,
    })
    const retry = {
      outage: delayed,
      signal: revoked,
      backoff: storePause,
      stream: 'topic-store',
      background: true,
    }
    // Both reject only when the partition is revoked.
    const persist = <Answer>(ask: () => Promise<Answer>): Promise<Answer | undefined> =>
      retryUntilDone(runtime, retry, ask).catch(() => undefined)
    const read = (): Promise<LogPage | undefined> =>
      retryUntilDone(runtime, { ...retry, isLongRunning: true }, () =>
        part.read({ limit: pageMax, waitMs: delayed.isFailing ? 0 : waitMs }),
      ).catch(() => undefined)
    const guard = attemptGuard(runtime, plan.holdMaxMs, lost)
    const handle = entryHandler({ plan, free, guard, notes, persist, revoked, lost })
    const commits = checkpointCommits(node, label, part, pace)
    const earlier = kept.take(number)
    let handled: HandledIds | undefined = earlier?.ids
    let position = earlier?.position

    /** The ids from an earlier assignment hold if no other consumer has been in between. */
    async function resume(first: StoredEntry): Promise<boolean> {
      const after = position
      const page = after && (await persist(() => store.read(name, number, after, { limit: 1 })))
      if (page && !page.missed && page.entries[0]?.position === first.position) return true
      position = undefined
      return begin(first)
    }
    async function begin(first: StoredEntry, windows: 1 | 2 = 1): Promise<boolean> {
      handled = await persist(() =>
        handledIds(store, { log: name, partition: number, first, windows, signal: revoked }),
      )
      return handled !== undefined
    }
    /** @returns `false` if the partition must be released. */
    async function take(entry: StoredEntry, isFirst: boolean): Promise<boolean> {
      if (handled?.isRepeat(entry) === 'unsure' && !(await begin(entry, 2))) return false
      if (handled?.isRepeat(entry)) observer.count('topicRepeated', { group: label })
      else if (payloads.knows(entry)) {
        if (!(await handle(entry, isFirst))) return false
        handled?.add(entry)
      } else {
        const told = { queue: label, id: entry.id, retryMs: unknownVersionMs }
        observer.event(unknownEventOf(payloads, entry), told)
        await sleep(timers, unknownVersionMs, { signal: revoked }).catch(() => {})
        if (!revoked.aborted) onUnreadable()
        return false
      }
      commits.done(entry.position)
      position = entry.position
      return true
    }

    async function takeAll(): Promise<void> {
      for (let isFirst = true; !revoked.aborted; ) {
        const page = await read()
        if (page?.missed) observer.event('entriesMissed', { group: label, partition: number })
        for (const entry of page?.entries ?? []) {
          if (revoked.aborted || (isFirst && !(await resume(entry)))) break
          if (!(await take(entry, isFirst))) return
          // Commit now, so that this message is not blamed if the next one crashes the process.
          if (isFirst) await commits.flushed()
          isFirst = false
        }
      }
    }
    await takeAll()
    if (handled && position) kept.keep(number, { ids: handled, position })
    await commits.flushed()
    guard.end()
  }

  return {
    async work(part) {
      current.add(part.number)
      try {
        await workOn(part)
      } finally {
        current.delete(part.number)
      }
    },
    partitions: () => [...current].sort((one, other) => one - other),
  }
}
