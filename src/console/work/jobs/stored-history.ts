/**
 * Reads the history of one name, or the last hour of all names of a kind.
 */
import { readHistory, readLastHour } from '../../../jobs/core/history/reader.ts'
import type { JobKind } from '../../../ports/jobs/job-store.ts'
import type { HoldfastNode } from '../../../ports/node.ts'
import { type HistoryQuery, type WorkHistory, workHistory } from '../history.ts'
import { storeOf } from '../stores.ts'

export async function storedHistory(
  node: HoldfastNode,
  kind: JobKind,
  { name, period }: HistoryQuery,
): Promise<WorkHistory[]> {
  const store = await storeOf(node, 'jobs')
  if (store?.admin === undefined) return []
  const names = (await store.names()).filter((one) => one.kind === kind).map((one) => one.name)
  if (name === undefined ? names.length === 0 : !names.includes(name)) return []
  const nowMs = node.runtime.clock.wallMs()
  if (name !== undefined)
    return [workHistory(name, await readHistory(store.admin, name, period, nowMs))]
  const byName = await readLastHour(store.admin, nowMs)
  return names.flatMap((one) => {
    const points = byName.get(one)
    return points === undefined ? [] : [workHistory(one, points)]
  })
}
