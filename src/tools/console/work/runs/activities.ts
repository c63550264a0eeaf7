/**
 * The current step of each run in a list. It is read from the end of the journal, so a row costs the same however long its
 * run is, and an unchanged row is not read again by each poll.
 */

import {
  hasEnded,
  type StoredJob,
  type StoredStatus,
} from '../../../../core/ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { History } from '../../../../features/jobs/workflow/replay/history.ts'
import type { ReadContext } from '../jobs/stored-entry.ts'
import { readEach } from '../stores.ts'
import type { WorkEntry } from '../types.ts'
import {
  deriveActivity,
  findLastEnded,
  isCancelPending,
  listOpenCalls,
  type RunPosition,
  readSnapshot,
} from './open-calls.ts'

const rowsMax = 100
/** The longer tail is read only if the shorter one has no open call. */
const tailLengths = [8, 128]
/** The limit for one run, because each open child costs another read. */
const callsMax = 2
const cacheLimits = { countMax: 2_000, forMs: 30_000 }

export type WithActivities = (
  context: ReadContext,
  entries: readonly WorkEntry[],
) => Promise<readonly WorkEntry[]>

export function createActivityReader({ runtime: { clock } }: HoldfastNode): WithActivities {
  const cache = new Map<string, { readonly position: RunPosition; readonly atMs: number }>()

  async function getPosition(context: ReadContext, run: StoredJob): Promise<RunPosition> {
    const { id, createdAtMs, entries, status, state, dueAtMs } = run
    const due = state === 'running' ? 0 : dueAtMs
    // After `continueAsNew` this key can be unchanged, so cache entries also expire.
    const key = JSON.stringify([context.name, id, createdAtMs, entries, status, due])
    const cached = cache.get(key)
    if (cached !== undefined && clock.monotonicMs() - cached.atMs < cacheLimits.forMs)
      return cached.position
    const position = await readPosition(context, run)
    if (cache.size >= cacheLimits.countMax) cache.delete(cache.keys().next().value as string)
    cache.set(key, { position, atMs: clock.monotonicMs() })
    return position
  }

  return async (context, entries) => {
    const { store, name } = context
    const ids = entries
      .filter(({ kind, status }) => kind === 'workflow' && !hasEnded(status as StoredStatus))
      .slice(0, rowsMax)
      .map(({ id }) => id)
    if (ids.length === 0) return entries
    const runs = await readEach(await store.get(name, [...new Set(ids)]), async (run) => ({
      run,
      position: await getPosition(context, run),
    }))
    const open = runs.flatMap(({ position }) => position.open)
    const snapshot = await readSnapshot(store, clock.wallMs(), open)
    const byId = new Map(runs.map((item) => [item.run.id, item]))
    return entries.map((entry) => {
      const { run, position } = byId.get(entry.id) ?? {}
      if (run === undefined || position === undefined) return entry
      const flags = [...(entry.flags ?? []), ...(position.isCancelled ? ['cancel-requested'] : [])]
      return { ...entry, flags, activity: deriveActivity(snapshot, name, run, position) }
    })
  }
}

async function readPosition(context: ReadContext, run: StoredJob): Promise<RunPosition> {
  const { store, name, values } = context
  let position: RunPosition = { open: [] }
  for (const length of run.entries === 0 ? [] : tailLengths) {
    const from = Math.max(0, run.entries - length)
    const tail = await store.journal(name, run.id, from, length)
    // A call's end follows its start, so a call that is open in the tail is open in the whole journal.
    const history = new History(run.id, values)
    try {
      for (const stored of tail) history.append(stored)
    } catch {
      return { open: [], isPartial: true } // The run's own page shows the error.
    }
    const open = listOpenCalls(history, run).slice(0, callsMax)
    position = {
      open,
      last: findLastEnded(history),
      parkedKey: history.parked?.keys[0],
      isCancelled: isCancelPending(history, run),
      isPartial: from > 0,
    }
    const isFound = run.status === 'parked' ? history.parked !== undefined : open.length > 0
    // A leased run is usually in a step that is too short to be stored before its end.
    if (isFound || from === 0 || run.state === 'running') break
  }
  return position
}
