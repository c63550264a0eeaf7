/**
 * Counts what an action on a filter would change, and narrows its target to that.
 */

import { addReports, type SearchReport } from '../../work/search/report.ts'
import type { WorkFilter, WorkKind, WorkPage, WorkTarget } from '../../work/types.ts'
import { view } from '../data/view.ts'
import { request } from '../work/requests.ts'
import { toParameters } from './filter-parameters.ts'

export interface Matches {
  readonly count: number
  /** If not, there may be more. */
  readonly isExact: boolean
  readonly unsearched: number
  /** It leaves out what gets the status later. */
  readonly target: WorkTarget
}

/** @param shouldContinue is asked after each request but the last. @throws as `request` does. */
export async function countMatches(
  list: { readonly kind: WorkKind; readonly name: string },
  filter: WorkFilter,
  shouldContinue: (count: number) => boolean,
): Promise<Matches> {
  const startMs = Math.floor(view.peek()?.nowMs ?? Date.now())
  let report: SearchReport = {}
  let after: string | undefined
  do {
    const parameters = { ...list, ...toParameters(filter), tally: 'count', digests: 1, after }
    const page = await request<WorkPage>('list', parameters)
    report = addReports(report, page)
    after = page.next
  } while (after !== undefined && shouldContinue(report.tally?.count ?? 0))
  const { count = 0, firstMs, lastMs } = report.tally ?? {}
  const isExact = after === undefined
  const matches = { count, isExact, unsearched: report.progress?.unsearched ?? 0 }
  const countMax = isExact ? count : undefined
  // Without them, as for very many entries, the times and the count bound the action.
  const digests = isExact ? report.tally?.digests : undefined
  // The time of a schedule is its last run, which says nothing about its status.
  if (lastMs === undefined || firstMs === undefined || list.kind === 'schedule')
    return { ...matches, target: { filter, countMax, digests } }
  // These times are the store's own. Only jobs and runs are sure to be read newest first.
  const hasNewest = isExact || list.kind === 'job' || list.kind === 'workflow'
  const newestMs = hasNewest ? Math.ceil(lastMs) : Math.max(Math.ceil(lastMs), startMs)
  const toMs = Math.min(newestMs, filter.toMs ?? newestMs)
  const fromMs = isExact ? Math.floor(firstMs) : filter.fromMs
  return { ...matches, target: { filter: { ...filter, fromMs, toMs }, countMax, digests } }
}
