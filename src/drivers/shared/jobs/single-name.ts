/**
 * Adapts between the store calls for one job name and the batch calls for many.
 */
import { OutcomeUnknownError, UnavailableError } from '../../../core/errors/errors.ts'
import type {
  BatchExchangeResult,
  JobBatchStore,
  JobStore,
  Locked,
  NamedJob,
  NewJob,
} from '../../../core/ports/jobs/job-store.ts'

const waitsForLocks = true

export function withSingleName(batch: JobBatchStore): Pick<JobStore, 'add' | 'exchange' | 'batch'> {
  return {
    batch,
    async add(name, jobs) {
      const named = jobs.map((job) => ({ name, job }))
      return requireAllApplied(await batch.add(named, { waitsForLocks }))
    },
    async exchange(name, exchange) {
      const [result] = await batch.exchange([{ name, exchange }], { waitsForLocks })
      if (result instanceof Error) throw result
      const { written, ...rest } = result as BatchExchangeResult
      return { ...rest, written: requireAllApplied(written, rest.taken.length > 0) }
    },
  }
}

function requireAllApplied<Result extends { readonly outcome: string }>(
  results: readonly (Result | Locked | Error)[],
  hasOtherEffects = false,
): readonly Result[] {
  const error = results.find((result) => result instanceof Error)
  if (error !== undefined) throw error
  const locked = (results as readonly Result[]).filter(({ outcome }) => outcome === 'locked').length
  if (locked === 0) return results as readonly Result[]
  const message = `another transaction holds the rows of ${locked} of ${results.length} jobs`
  const isPartial = hasOtherEffects || locked < results.length
  throw isPartial ? new OutcomeUnknownError(message) : new UnavailableError(message)
}

export interface JobsByName {
  readonly names: readonly string[]
  /** The jobs of each name. */
  readonly groups: readonly (readonly NewJob[])[]
  /** Puts the results of each name back into the original order of the jobs. */
  inOrder<Result>(results: readonly (readonly Result[] | Error)[]): readonly (Result | Error)[]
}

export function groupByName(jobs: readonly NamedJob[]): JobsByName {
  const indexes = new Map<string, number>()
  const groups: NewJob[][] = []
  const positions = jobs.map(({ name, job }) => {
    const index = indexes.get(name) ?? groups.push([]) - 1
    indexes.set(name, index)
    return [index, (groups[index] as NewJob[]).push(job) - 1] as const
  })
  return {
    names: [...indexes.keys()],
    groups,
    inOrder: <Result>(results: readonly (readonly Result[] | Error)[]) =>
      positions.map(([index, position]) => {
        const nameResults = results[index]
        return nameResults instanceof Error ? nameResults : (nameResults?.[position] as Result)
      }),
  }
}
