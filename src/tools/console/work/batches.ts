/**
 * Applies an action to given ids, or to all entries that match a filter, in batches.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { commandFailure } from '../../../core/observability/publications.ts'
import { addResults, noResult, SkipError, toResult, type Verdict } from './results.ts'
import { createMatcher, digestOf } from './search/search.ts'
import type { Selected, WorkActResult, WorkPage, WorkQuery, WorkTarget } from './types.ts'

export interface BatchOptions {
  list(query: WorkQuery): Promise<WorkPage>
  /** @param batch 1 to 200 entries. Those of a filter have the revision with which they were listed. */
  apply(batch: readonly Selected[]): Promise<WorkActResult>
  /** Ends a call on a filter early. */
  isLate?(): boolean
  /** Whether another call could continue from this cursor. */
  readonly canStopAt?: ((cursor: string) => boolean) | undefined
}

const batchSize = 200
/** Limits one call, so that it responds before a proxy times out. */
const batchesMax = 10

/** The entries that `ids` and `revisions` name, each once. */
export function listSelected({ ids = [], revisions }: WorkTarget): Selected[] {
  const all = ids.map((id, at) => ({ id, revision: revisions?.[at] }))
  return [...new Map(all.map((item) => [`${item.revision} ${item.id}`, item])).values()]
}

/** Counts what was applied, also if a later batch fails. Throws only if the target names no entries. */
export async function applyInBatches(
  target: WorkTarget,
  options: BatchOptions,
): Promise<WorkActResult> {
  const { list, apply, isLate, canStopAt } = options
  const { ids, filter, countMax = Number.POSITIVE_INFINITY } = target
  if (ids === undefined && filter === undefined)
    throw new InvalidArgumentError('this action has no target; expected ids or a filter')
  let total = noResult
  try {
    if (filter === undefined) {
      const selected = listSelected(target)
      for (let at = 0; at < selected.length && !total.failure; at += batchSize)
        total = addResults(total, await apply(selected.slice(at, at + batchSize)))
      return total
    }
    const confirmed = target.digests && new Set(target.digests)
    let after = target.after
    for (let batch = 1; ; batch += 1) {
      const page = await list({ ...filter, after, limit: batchSize })
      total = addResults(total, { ...noResult, unsearched: page.progress?.unsearched })
      const remaining = countMax - total.applied - total.skipped
      const matches = page.entries
        .filter(createMatcher(filter))
        .filter((entry) => confirmed?.has(digestOf(entry)) !== false)
        .slice(0, remaining)
      if (matches.length > 0) total = addResults(total, await apply(matches))
      if (total.failure || matches.length === remaining || page.next === undefined) return total
      after = page.next
      const isLong = batch >= batchesMax || isLate?.()
      if (isLong && canStopAt?.(after) !== false) return { ...total, next: after }
    }
  } catch (error) {
    return { ...total, failure: commandFailure(error).error }
  }
}

/** Changes the entries individually and concurrently. If some fail, the others are still counted. */
export async function applyEach<Item extends { readonly id: string }>(
  items: readonly Item[],
  apply: (item: Item) => Promise<Verdict>,
): Promise<WorkActResult> {
  const results = items.map(async (item): Promise<WorkActResult> => {
    try {
      return toResult(item.id, await apply(item))
    } catch (error) {
      if (error instanceof SkipError) return toResult(item.id, error.verdict)
      return { ...noResult, failure: commandFailure(error).error }
    }
  })
  return (await Promise.all(results)).reduce(addResults, noResult)
}

/** The result for a name that the store does not have. */
export const skipAll = (target: WorkTarget, verdict: Verdict): WorkActResult =>
  listSelected(target)
    .map(({ id }) => toResult(id, verdict))
    .reduce(addResults, noResult)
