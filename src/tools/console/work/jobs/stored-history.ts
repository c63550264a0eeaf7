/**
 * Reads the history of one name, or the last hour of all names of a kind.
 */

import { type JobKind, listUserNames } from '../../../../core/ports/jobs/job-store.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { readHistory, readLastHour } from '../../../../features/jobs/core/history/reader.ts'
import { type HistoryQuery, toWorkHistory, type WorkHistory } from '../history.ts'
import { findStore } from '../stores.ts'

export async function readStoredHistory(
  node: HoldfastNode,
  kind: JobKind,
  { name, period }: HistoryQuery,
): Promise<WorkHistory[]> {
  const store = await findStore(node, 'jobs')
  if (store?.admin === undefined) return []
  const names = (await listUserNames(store))
    .filter((item) => item.kind === kind)
    .map((item) => item.name)
  if (name === undefined ? names.length === 0 : !names.includes(name)) return []
  const nowMs = node.runtime.clock.wallMs()
  if (name !== undefined)
    return [toWorkHistory(name, await readHistory(store.admin, name, period, nowMs))]
  const byName = await readLastHour(store.admin, nowMs)
  return names.flatMap((item) => {
    const points = byName.get(item)
    return points === undefined ? [] : [toWorkHistory(item, points)]
  })
}
