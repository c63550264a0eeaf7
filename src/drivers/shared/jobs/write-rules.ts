/**
 * The rules of `JobWrite` that do not depend on an engine: whether a write applies, and which notifications it causes.
 */
import type {
  JobMove,
  JobSuccessor,
  JobWrite,
  WriteResult,
} from '../../../core/ports/jobs/job-exchange.ts'
import type { JobHint, Locked } from '../../../core/ports/jobs/job-store.ts'
import { type JobState, neverMs, type StoredStatus } from '../../../core/ports/jobs/stored-job.ts'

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

const unfinished: readonly JobState[] = ['delayed', 'waiting', 'running']
export const anyState: readonly JobState[] = [...unfinished, 'reporting', 'ended']

export const statesByMove: Readonly<Record<JobMove['to'], readonly JobState[]>> = {
  renew: ['running'],
  release: ['running'],
  wake: unfinished,
  promote: ['delayed'],
  reschedule: ['delayed', 'waiting'],
  end: unfinished,
  reported: ['reporting'],
  retry: ['ended'],
  delete: ['ended'],
}

/** The states in which a write is possible. */
export const allowedStates = ({ move, evenIfEnded }: JobWrite): readonly JobState[] =>
  move === undefined ? (evenIfEnded ? anyState : unfinished) : statesByMove[move.to]

const stateLists = new Map(
  [anyState, ...Object.values(statesByMove)].map((states) => [states, states.join()]),
)
/** `allowedStates`, separated by commas. */
export const allowedStateList = (write: JobWrite): string =>
  stateLists.get(allowedStates(write)) as string

/** The key that makes a write a repeat if the journal has it. */
export const repeatKeyOf = (write: JobWrite): string | undefined =>
  write.clears ? undefined : write.entries?.[0]?.key

export const keepsLaterEntries = ({ keepsLater, clears, seen }: JobWrite): boolean =>
  keepsLater === true && clears === true && seen !== undefined

export const successorOf = (move: JobMove | undefined): JobSuccessor | undefined =>
  move?.to === 'delete' ? move.successor : undefined

export function decideOutcome(
  write: JobWrite,
  job: WriteTarget,
): Exclude<WriteResult['outcome'], 'absent'> {
  if (job.hasKey || (write.receipt !== undefined && write.receipt === job.receipt))
    return 'repeated'
  if (write.lease !== undefined && write.lease !== job.lease) return 'refused'
  if (write.from?.includes(job.status) === false) return 'refused'
  if (!allowedStates(write).includes(job.state)) return 'refused'
  const unseen = job.entries - (write.seen ?? job.entries)
  return unseen === 0 || (unseen > 0 && keepsLaterEntries(write)) ? 'applied' : 'behind'
}

/** The notifications that these writes can cause. Passing their results rules out some spurious ones. */
export function possibleNotifications(
  writes: readonly JobWrite[],
  results?: readonly (WriteResult | Locked)[],
): Set<JobHint> {
  const kinds = new Set<JobHint>()
  for (const [index, { lease, move, status, progress, output }] of writes.entries()) {
    const result = results?.[index]
    if (result !== undefined && result.outcome !== 'applied') continue
    const mayBe = (state: JobState): boolean => result === undefined || result.state === state
    const to = move?.to
    const isDue = move?.to === 'release' && move.inMs < neverMs
    const isQueued = to === 'retry' || to === 'promote' || to === 'reschedule' || successorOf(move)
    if (isDue || isQueued || (to === 'wake' && mayBe('waiting'))) kinds.add('ready')
    const mayRun = to === 'end' || ((to === undefined || to === 'wake') && mayBe('running'))
    if (lease === undefined && mayRun) kinds.add('interrupted')
    const isMoved = to !== undefined && to !== 'renew'
    if (isMoved || status !== undefined || progress !== undefined || output?.length)
      kinds.add('changed')
  }
  return kinds
}
