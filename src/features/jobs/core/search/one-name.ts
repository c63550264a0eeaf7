/**
 * `list` and `count` of a job or workflow.
 */

import { requireOneOf, requireOptions } from '../../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../../core/options/option-names.ts'
import type { StoredStatus } from '../../../../core/ports/jobs/stored-job.ts'
import { limitListing, limitRead } from '../../../../core/primitives/calls/limited-reads.ts'
import type { JobClient } from '../internal-types.ts'
import { listAliases, listMerged, listNames, toListedJob, toPages } from '../listing.ts'
import type { PagedListOptions } from '../types.ts'
import { countJobs, listByCreation, parseCursor, type Query, toQuery } from './search.ts'

const names = optionNames<PagedListOptions<unknown>>(
  { ...listNames, orderBy: true, offset: true },
  { ...listAliases, skip: 'offset', take: 'limit' },
)

export function createListMethods(
  { options, subject, values, open }: Pick<JobClient, 'options' | 'subject' | 'values' | 'open'>,
  statuses: readonly StoredStatus[],
): Pick<JobClient, 'list' | 'count'> {
  const { node, name, upgradeInput } = options

  function check(method: string, page: PagedListOptions<StoredStatus>): Query {
    const call = `${method}() of ${subject}`
    requireOptions(`options of ${call}`, page)
    checkOptionNames(node, call, page, names)
    if (page.orderBy !== undefined) requireOneOf('orderBy', page.orderBy, ['changed', 'created'])
    return toQuery(call, statuses, page)
  }

  const list: JobClient['list'] = async function* (page = {}) {
    const query = check('list', page)
    if (page.orderBy === 'created') {
      const after = parseCursor(page.after)
      const source = { store: await open(), names: [name] }
      const nowMs = node.runtime.clock.wallMs()
      for await (const { job, cursor } of listByCreation(source, query, after, nowMs))
        yield { ...toListedJob(values, job, upgradeInput), cursor }
      return
    }
    let { offset } = query
    const limit = Math.min(Number.MAX_SAFE_INTEGER, offset + query.limit)
    const withSkipped = offset === 0 ? page : { ...page, limit }
    const pages = toPages(query.subject, statuses, withSkipped, page.after)
    for await (const job of listMerged(await open(), name, pages, withSkipped))
      if (--offset < 0) yield toListedJob(values, job, upgradeInput)
  }

  return {
    list: (page) => limitListing(node, page?.signal, list(page)),
    async count(filter = {}) {
      const query = check('count', filter)
      return limitRead(node, query.signal, async () =>
        countJobs({ store: await open(), names: [name] }, query),
      )
    },
  }
}
