/**
 * Finds the jobs and runs of a tag in all names, with the search of `allJobs`.
 */

import { type JobKind, listUserNames } from '../../../../core/ports/jobs/job-store.ts'
import type { JobTags } from '../../../../core/ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { statusesByKind } from '../../../../features/jobs/core/job-client.ts'
import {
  countJobs,
  listByCreation,
  readNames,
  toQuery,
} from '../../../../features/jobs/core/search/search.ts'
import { findStore } from '../stores.ts'
import type { TaggedWork } from './tag-text.ts'

const newestMax = 10

export async function findTaggedWork(
  node: HoldfastNode,
  kind: JobKind,
  tags: JobTags,
): Promise<TaggedWork[]> {
  const store = await findStore(node, 'jobs')
  if (store === undefined) return []
  const query = toQuery('a search by tag', statusesByKind[kind], { tags, limit: newestMax })
  const names = (await listUserNames(store)).flatMap((item) =>
    item.kind === kind ? item.name : [],
  )
  const found = new Map<string, TaggedWork>()
  const countOf = (name: string) => countJobs({ store, names: [name] }, query)
  for await (const [name, count] of readNames(names, undefined, countOf))
    if (count > 0) found.set(name, { kind, name, count, newest: [] })
  const source = { store, names: [...found.keys()] }
  const nowMs = node.runtime.clock.wallMs()
  for await (const { name, job } of listByCreation(source, query, undefined, nowMs))
    found.get(name)?.newest.push({ id: job.id, status: job.status, createdAtMs: job.createdAtMs })
  return [...found.values()]
}
