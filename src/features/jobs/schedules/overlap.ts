/**
 * Applies the option `overlap`. A due schedule waits for its previous job to end, and with `replace` it stops that job first.
 */
import { hasEnded, type StoredJob } from '../../../core/ports/jobs/stored-job.ts'
import { requestStop } from '../job/stop-request.ts'
import type { ScheduleSetConfig } from './config.ts'
import type { StoredSchedule } from './stored-schedule.ts'

export interface DueSchedule {
  readonly key: string
  readonly schedule: StoredSchedule
  readonly nowMs: number
  /** Since when it has been due. */
  readonly sinceMs: number
  /** The time between two due times. Absent for a run that an operator has requested. */
  readonly intervalMs: number | undefined
}

export interface OverlapWait {
  readonly inMs: number
  readonly stopping?: StoredSchedule['stopping']
}

/** The previous job is read again after half of the time that the schedule has waited. */
const recheckMs = { min: 50, max: 30_000 } as const
/** A handler that was asked to stop has one interval for it, within these bounds. */
const graceMs = { min: 10_000, max: 300_000 } as const

const recheckDelayMs = (waitedMs: number): number =>
  Math.round(Math.min(recheckMs.max, Math.max(recheckMs.min, waitedMs / 2)))

/** @returns `undefined` if the next job can begin. */
export async function resolveOverlap(
  config: ScheduleSetConfig,
  due: DueSchedule,
): Promise<OverlapWait | undefined> {
  const { node, name, target, overlap } = config
  const { key, schedule, nowMs } = due
  const { lastId: id } = schedule
  if (overlap === 'allow' || id === undefined) return undefined
  const getUnfinishedJob = async (): Promise<StoredJob | undefined> => {
    const job = await target.client.getStored(id)
    return job === undefined || hasEnded(job.status) ? undefined : job
  }
  let last = await getUnfinishedJob()
  if (last !== undefined && overlap === 'replace' && !isTooEarlyToReplace(last, due)) {
    if (target.client.options.kind === 'workflow') await target.cancel(id)
    else if (last.status === 'running') return stopRunningJob(config, due, last)
    else await target.client.cancel(id, ['delayed', 'waiting'])
    last = await getUnfinishedJob()
    if (last !== undefined) return waitAfterStop(config, due, toStopState(due, id))
  }
  if (last === undefined) return undefined
  // The age of a backlog must not count as waiting, or catching up would be slower than the schedule.
  const waitedMs = nowMs - Math.max(due.sinceMs, last.createdAtMs)
  if (waitedMs > 2 * recheckMs.max) node.observer.event('scheduleBlocked', { name, key, id })
  return { inMs: recheckDelayMs(waitedMs) }
}

/**
 * Behind a backlog, each replacement would lose its place in the queue, or be stopped as soon as it starts. A job is therefore
 * not replaced before it has started. If it waited for over a tenth of the interval, it may then run for a whole interval.
 * So may a backfilled job, whose successor is due from the start.
 */
function isTooEarlyToReplace(
  job: StoredJob,
  { schedule, nowMs, intervalMs }: DueSchedule,
): boolean {
  const { status, createdAtMs, startedAtMs } = job
  if (intervalMs === undefined) return false
  if (startedAtMs === undefined) return true
  const wasLate = startedAtMs - createdAtMs > intervalMs / 10
  // The two clocks may differ in either direction.
  return (
    (schedule.isBackfill || (status === 'running' && wasLate)) &&
    Math.abs(nowMs - startedAtMs) < intervalMs
  )
}

type StopState = NonNullable<StoredSchedule['stopping']>

function toStopState({ schedule: { stopping }, nowMs }: DueSchedule, id: string): StopState {
  return { id, sinceMs: stopping?.id === id ? Math.min(stopping.sinceMs, nowMs) : nowMs }
}

function waitAfterStop(
  { node, name }: ScheduleSetConfig,
  { key, nowMs }: DueSchedule,
  stopping: StopState,
): OverlapWait {
  const waitedMs = nowMs - stopping.sinceMs
  if (waitedMs > 2 * recheckMs.max)
    node.observer.event('scheduleBlocked', { name, key, id: stopping.id })
  return { inMs: recheckDelayMs(waitedMs), stopping }
}

/** The grace period covers a handler that ignores its signal, and a crashed worker whose lease has not expired. */
async function stopRunningJob(
  config: ScheduleSetConfig,
  due: DueSchedule,
  job: StoredJob,
): Promise<OverlapWait | undefined> {
  const { node, name, target } = config
  const { id } = job
  const stopping = toStopState(due, id)
  const waitedMs = due.nowMs - stopping.sinceMs
  const leftMs = Math.min(graceMs.max, Math.max(graceMs.min, due.intervalMs ?? 0)) - waitedMs
  if (leftMs > 0) {
    await requestStop(target.client, job)
    return { inMs: Math.min(leftMs, waitAfterStop(config, due, stopping).inMs), stopping }
  }
  if (await target.cancel(id))
    node.observer.event('scheduleReplaceTimedOut', { name, key: due.key, id, waitedMs })
  return undefined
}
