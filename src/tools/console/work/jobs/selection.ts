/**
 * Limits a bulk action to the jobs that were stored or committed when it was called, although it waits for the outbox's relay.
 */

import { neverMs, type StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { parseListCursor } from '../../../../features/jobs/core/listing.ts'
import { findCommitted } from '../../../../features/jobs/core/outbox/delivery.ts'
import { anyStatus } from '../search/report.ts'
import type { WorkTarget } from '../types.ts'
import { workStatuses } from './actions.ts'
import type { ReadContext } from './stored-entry.ts'

export interface Selection {
  /** The next request has only the cursor, so that must be past the jobs that arrived during the wait. */
  canStopAt(cursor: string): boolean
  has(job: StoredJob): boolean
}

/** @returns `undefined` if there was nothing to wait for. Lists go from new to old, so they then meet no later job. */
export async function selectAndAwaitRelay(
  node: HoldfastNode,
  { store, name, kind }: ReadContext,
  { filter, after }: WorkTarget,
): Promise<Selection | undefined> {
  if (after !== undefined || filter === undefined) return undefined
  if (!['waiting', 'delayed', anyStatus].includes(filter.status)) return undefined
  const committed = await findCommitted({
    node,
    name,
    open: async () => store,
    signal: node.signal,
  })
  if (committed === undefined) return undefined
  const newest = { fromMs: 0, toMs: neverMs, isNewestFirst: true, limit: 1 }
  const pages = await Promise.all(
    workStatuses[kind].map(({ status }) =>
      store.list(name, { ...newest, status: status as StoredJob['status'] }),
    ),
  )
  const newestMs = Math.max(...pages.map(({ jobs }) => jobs[0]?.changedAtMs ?? -1))
  await committed.waitForRelay()
  return {
    canStopAt: (cursor) => parseListCursor(cursor).changedAtMs <= newestMs,
    has: ({ id, changedAtMs }) => changedAtMs <= newestMs || committed.has(id),
  }
}
