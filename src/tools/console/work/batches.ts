/**
 * Applies an action to given ids, or to all entries that match a filter, in batches.
 */
import { InvalidArgumentError, outcomeOf } from '../../../core/errors/errors.ts'
import { commandFailure } from '../../../core/observability/publications.ts'
import { createMatcher } from './search/search.ts'
import type { WorkActResult, WorkPage, WorkQuery, WorkTarget } from './types.ts'

export interface BatchOptions {
  list(query: WorkQuery): Promise<WorkPage>
  /** @param ids 1 to 200. @returns how many it changed. */
  apply(ids: readonly string[]): Promise<number>
  /** Ends a call on a filter early. */
  isLate?(): boolean
  /** Whether another call could continue from this cursor. */
  readonly canStopAt?: ((cursor: string) => boolean) | undefined
}

const batchSize = 200
/** Limits one call, so that it responds before a proxy times out. */
const batchesMax = 10

/** Counts what was applied, also if a later batch fails. Throws only if the target names no entries. */
export async function applyInBatches(
  target: WorkTarget,
  options: BatchOptions,
): Promise<WorkActResult> {
  const { list, apply, isLate, canStopAt } = options
  const { ids, filter, countMax = Number.POSITIVE_INFINITY } = target
  if (ids === undefined && filter === undefined)
    throw new InvalidArgumentError('this action has no target; expected ids or a filter')
  const counts: { applied: number; skipped: number; unsearched?: number } = {
    applied: 0,
    skipped: 0,
  }
  let next = target.after

  async function applyTo(batch: readonly string[]): Promise<void> {
    if (batch.length === 0) return
    const applied = await apply(batch).catch((error: unknown) => {
      if (!(error instanceof BatchFailure)) throw error
      counts.applied += error.applied
      counts.skipped += Math.max(0, batch.length - error.applied - error.failed)
      throw error.cause
    })
    counts.applied += applied
    counts.skipped += Math.max(0, batch.length - applied)
  }

  try {
    if (filter === undefined) {
      const unique = [...new Set(ids)]
      for (let at = 0; at < unique.length; at += batchSize)
        await applyTo(unique.slice(at, at + batchSize))
      return counts
    }
    for (let batch = 1; ; batch += 1) {
      const page = await list({ ...filter, after: next, limit: batchSize })
      const unsearched = page.progress?.unsearched
      if (unsearched) counts.unsearched = (counts.unsearched ?? 0) + unsearched
      const remaining = countMax - counts.applied - counts.skipped
      const matches = page.entries.filter(createMatcher(filter)).slice(0, remaining)
      await applyTo(matches.map(({ id }) => id))
      next = matches.length === remaining ? undefined : page.next
      if (next === undefined) break
      if ((batch >= batchesMax || isLate?.()) && canStopAt?.(next) !== false) break
    }
    return { ...counts, next }
  } catch (error) {
    return { ...counts, failure: commandFailure(error).error }
  }
}

class BatchFailure extends Error {
  readonly applied: number
  readonly failed: number

  constructor(applied: number, failed: number, cause: unknown) {
    super('a batch was applied in part', { cause })
    this.applied = applied
    this.failed = failed
  }
}

/**
 * Changes the entries individually and concurrently. If some fail, `applyInBatches` still counts the others.
 * @param apply returns whether it changed the entry.
 */
export async function applyEach<Item>(
  items: readonly Item[],
  apply: (item: Item) => Promise<boolean>,
): Promise<number> {
  const results = await Promise.allSettled(items.map(apply))
  const applied = results.filter((result) => result.status === 'fulfilled' && result.value).length
  const errors = results.flatMap((result): unknown[] =>
    result.status === 'rejected' ? [result.reason] : [],
  )
  if (errors.length === 0) return applied
  throw new BatchFailure(
    applied,
    errors.length,
    errors.find((error) => outcomeOf(error) === 'unknown') ?? errors[0],
  )
}
