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
const allowedStates = ({ move, evenIfEnded }: JobWrite): readonly JobState[] =>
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

/** Whether the write only renews its lease. A renewal with a receipt is a write of the job's holder, and can change more. */
export const isHeartbeat = ({ move, receipt }: JobWrite): boolean =>
  move?.to === 'renew' && receipt === undefined

export const successorOf = (move: JobMove | undefined): JobSuccessor | undefined =>
  move?.to === 'delete' ? move.successor : undefined

/**
 * Checks the conditions of a write, in this order:
 *
 * 1. `repeated`: its journal key or its receipt shows that it was applied before.
 * 2. `refused`: the lease, the status or the state of the job is not what it requires.
 * 3. `behind`: the journal has another length than the writer saw. A write that keeps later entries allows a longer
 *    one.
 */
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
  for (const [index, write] of writes.entries()) {
    const result = results?.[index]
    if (result !== undefined && result.outcome !== 'applied') continue
    if (mayQueue(write, result?.state)) kinds.add('ready')
    if (mayInterrupt(write, result?.state)) kinds.add('interrupted')
    if (isVisibleChange(write)) kinds.add('changed')
  }
  return kinds
}

/** Whether workers may have a new job to take, now or at a due time. `state` is that after the write, if it is known. */
function mayQueue({ move }: JobWrite, state: JobState = 'waiting'): boolean {
  switch (move?.to) {
    case 'retry':
    case 'promote':
    case 'reschedule':
      return true
    case 'release':
      return move.inMs < neverMs
    case 'wake':
      return state === 'waiting'
    case 'delete':
      return move.successor !== undefined
    default:
      return false
  }
}

/** Whether a worker may be running the job, and must learn of the write. The holder of the lease knows its own writes. */
function mayInterrupt({ lease, move }: JobWrite, state: JobState = 'running'): boolean {
  if (lease !== undefined) return false
  if (move === undefined || move.to === 'wake') return state === 'running'
  return move.to === 'end'
}

/** Whether those who wait for the job, or watch it, would see a difference. */
function isVisibleChange({ move, status, progress, output }: JobWrite): boolean {
  if (move !== undefined && move.to !== 'renew') return true
  return status !== undefined || progress !== undefined || Boolean(output?.length)
}
