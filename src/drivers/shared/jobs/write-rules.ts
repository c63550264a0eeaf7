/**
 * The rules of `JobWrite` that do not depend on an engine: whether a write applies, and which notifications it causes.
 */
import type { JobMove, JobWrite, WriteResult } from '../../../ports/jobs/job-exchange.ts'
import type { JobHint, Locked } from '../../../ports/jobs/job-store.ts'
import { type JobState, neverMs, type StoredStatus } from '../../../ports/jobs/stored-job.ts'

/** The fields of a job that the conditions of a write test. */
export interface WriteTarget {
  readonly state: JobState
  readonly status: StoredStatus
  readonly lease: string | undefined
  readonly receipt: string | undefined
  readonly entries: number
  /** The journal has an entry with `repeatKeyOf(write)`. */
  readonly hasKey: boolean
}

const unended: readonly JobState[] = ['delayed', 'waiting', 'running']

export const statesBefore: Readonly<Record<JobMove['to'], readonly JobState[]>> = {
  renew: ['running'],
  release: ['running'],
  wake: unended,
  promote: ['delayed'],
  reschedule: ['delayed', 'waiting'],
  end: unended,
  reported: ['reporting'],
  retry: ['ended'],
  delete: ['ended'],
}

/** The states in which a write is possible. One without a move needs a job that has not ended. */
export const statesFor = ({ move }: JobWrite): readonly JobState[] =>
  move === undefined ? unended : statesBefore[move.to]

const stateLists = new Map(
  [...Object.values(statesBefore)].map((states) => [states, states.join()]),
)
/** `allowedStates`, separated by commas. */
export const stateListFor = (write: JobWrite): string => stateLists.get(statesFor(write)) as string

/** The key that makes a write a repeat if the journal has it. */
export const repeatKeyOf = (write: JobWrite): string | undefined =>
  write.clears ? undefined : write.entries?.[0]?.key

export const keepsLaterEntries = ({ keepsLater, clears, seen }: JobWrite): boolean =>
  keepsLater === true && clears === true && seen !== undefined

export function outcomeOf(
  write: JobWrite,
  job: WriteTarget,
): Exclude<WriteResult['outcome'], 'absent'> {
  if (job.hasKey || (write.receipt !== undefined && write.receipt === job.receipt))
    return 'repeated'
  if (write.lease !== undefined && write.lease !== job.lease) return 'refused'
  if (write.from?.includes(job.status) === false) return 'refused'
  if (!statesFor(write).includes(job.state)) return 'refused'
  const unseen = job.entries - (write.seen ?? job.entries)
  return unseen === 0 || (unseen > 0 && keepsLaterEntries(write)) ? 'applied' : 'behind'
}

/** The notifications that these writes can cause. Passing their results rules out some spurious ones. */
export function possibleHints(
  writes: readonly JobWrite[],
  written?: readonly (WriteResult | Locked)[],
): Set<JobHint> {
  const hints = new Set<JobHint>()
  for (const [index, { lease, move, status, progress, output }] of writes.entries()) {
    const after = written?.[index]
    if (after !== undefined && after.outcome !== 'applied') continue
    const mayBe = (state: JobState): boolean => after === undefined || after.state === state
    const to = move?.to
    const isDue = move?.to === 'release' && move.inMs < neverMs
    const isQueued = to === 'retry' || to === 'promote' || to === 'reschedule'
    if (isDue || isQueued || (to === 'wake' && mayBe('waiting'))) hints.add('ready')
    const mayRun = to === 'end' || ((to === undefined || to === 'wake') && mayBe('running'))
    if (lease === undefined && mayRun) hints.add('interrupted')
    const isMoved = to !== undefined && to !== 'renew'
    if (isMoved || status !== undefined || progress !== undefined || output?.length)
      hints.add('changed')
  }
  return hints
}
