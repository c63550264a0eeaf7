/**
 * The links between a run and its forks. A fork stores its origin. The origin stores nothing, so the console numbers the ids of
 * its forks, and finds them by those.
 */

import type { JobStore } from '../../../../core/ports/jobs/job-store.ts'
import type { StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { parseMeta } from '../../../../features/jobs/core/values.ts'
import type { WorkFact } from '../types.ts'

export const forksMax = 20

export function forkIds({ runtime }: HoldfastNode, id: string): string[] {
  const stem = id.length <= 190 ? id : runtime.cryptography.hmac(new Uint8Array(32), id)
  return Array.from({ length: forksMax }, (_, at) => `${stem}~fork-${at + 1}`)
}

export async function readForkFacts(
  node: HoldfastNode,
  { store, name }: { readonly store: JobStore; readonly name: string },
  run: StoredJob,
): Promise<WorkFact[]> {
  const linkTo = (id: string) => ({ kind: 'workflow', name, id }) as const
  const ids = forkIds(node, run.id)
  const forks = (await store.get(name, ids))
    .filter(({ meta }) => parseMeta(meta).forkOf?.startsWith(`${run.id}@${run.createdAtMs}:`))
    .map(({ id }) => ids.indexOf(id))
    .sort((a, b) => a - b)
    .map((at) => ({ label: `Fork ${at + 1}`, link: linkTo(ids[at] as string) }))
  const { forkOf } = parseMeta(run.meta)
  if (forkOf === undefined) return forks
  return [
    { label: 'Forked from', link: linkTo(forkOf.slice(0, forkOf.lastIndexOf('@'))) },
    ...forks,
  ]
}
