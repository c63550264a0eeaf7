/**
 * Wake-ups for one key. A record store notifies the watchers of a whole space, so each change would make every waiter read its
 * record. Only the first few waiters of a process therefore watch the space. The others share a listing of hints: short-lived
 * records that name the changed keys.
 *
 * Like any notification, a hint can be lost. The waiter then finds the change at its next
 * poll, which also reports an outage.
 */
import type { RecordStore, StoredRecord } from '../../../core/ports/record-store.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'

export interface RecordAddress {
  readonly space: string
  readonly key: string
}

interface Watchers {
  directCount: number
  readonly byPath: Map<string, Set<() => void>>
  stopReading?: (() => void) | undefined
}

const hintSpace = 'wake-hint'
const hintTtlMs = 2_000
const directMax = 8
const pageSize = 1_000
const watchersByStore = new WeakMap<RecordStore, Watchers>()

export const pathOf = ({ space, key }: RecordAddress): string => `${space}/${key}`

/** Call it after a write with `wakes`. Never rejects. */
export async function writeHint(
  { random }: Runtime,
  records: RecordStore,
  address: RecordAddress,
): Promise<void> {
  const hint = { space: hintSpace, key: random.id(hintSpace), value: pathOf(address) }
  await records
    .put({ ...hint, expected: 'absent', expiresInMs: hintTtlMs, wakes: true })
    .catch(() => {})
}

/** @returns a function that stops the watch. */
export function watchKey(
  runtime: Runtime,
  records: RecordStore,
  address: RecordAddress,
  wake: () => void,
): () => void {
  const watchers: Watchers = watchersByStore.get(records) ?? { directCount: 0, byPath: new Map() }
  watchersByStore.set(records, watchers)
  if (watchers.directCount < directMax) {
    const stop = records.watch(address.space, wake)
    watchers.directCount += 1
    return () => {
      watchers.directCount -= 1
      stop()
    }
  }
  const { byPath } = watchers
  const path = pathOf(address)
  const wakes = byPath.get(path) ?? new Set()
  watchers.stopReading ??= readHints(runtime, records, byPath)
  byPath.set(path, wakes.add(wake))
  return () => {
    wakes.delete(wake)
    if (wakes.size === 0) byPath.delete(path)
    if (byPath.size > 0) return
    watchers.stopReading?.()
    watchers.stopReading = undefined
  }
}

function readHints(
  { timers, tasks }: Runtime,
  records: RecordStore,
  byPath: Watchers['byPath'],
): () => void {
  const changes = notifier(timers)
  const stopWatching = records.watch(hintSpace, changes.notify)
  let isStopped = false
  tasks.spawn('wake-hints', async () => {
    let seen = new Set<string>()
    while (!isStopped) {
      const hints = await listHints(records).catch(() => [])
      for (const { key, value } of hints) {
        if (!seen.has(key)) for (const wake of byPath.get(value) ?? []) wake()
      }
      seen = new Set(hints.map(({ key }) => key))
      await changes.wait({})
    }
  })
  return () => {
    isStopped = true
    stopWatching()
    changes.notify()
  }
}

async function listHints(records: RecordStore): Promise<StoredRecord[]> {
  const hints: StoredRecord[] = []
  for (;;) {
    const last = hints.at(-1)
    const page = await records.list(hintSpace, {
      limit: pageSize,
      ...(last && { after: last.key }),
    })
    hints.push(...page)
    if (page.length < pageSize) return hints
  }
}
