/**
 * Advances one due schedule: begins its job, and stores when it is due next.
 *
 * A due time is first marked as pending in the record, then begun under an id that names it, and then the mark is cleared. A
 * process that finds the mark begins that id again.
 */

import { errorFields } from '../../../core/errors/describe-error.ts'
import { isHoldfastError } from '../../../core/errors/errors.ts'
import type { RecordStore, StoredRecord } from '../../../core/ports/record-store.ts'
import { isRefusedValue } from '../../../core/primitives/calls/batcher.ts'
import { isBackfill } from '../../../core/primitives/cron/backfill.ts'
import {
  advancePosition,
  cursorOf,
  isBlockedByClockSkew,
  recoverPosition,
  toleranceMs,
} from '../../../core/primitives/cron/clock-gaps.ts'
import type { DueTimes } from '../../../core/primitives/cron/due-times.ts'
import { type NextDue, nextDue } from '../../../core/primitives/cron/next-due.ts'
import { prepareJob } from '../core/producer.ts'
import { decodeValue } from '../core/values.ts'
import type { ScheduleSetConfig } from './config.ts'
import { resolveOverlap } from './overlap.ts'
import {
  parseDueMs,
  parseSchedule,
  pickJobOptions,
  type StoredSchedule,
  toDueInMs,
} from './stored-schedule.ts'

/** The next state of the record. Without `dueInMs`, it stays leased because its job is pending. */
interface Decision {
  readonly schedule: StoredSchedule
  readonly dueInMs?: number | 'never'
}

const aheadOfClockRetryMs = 10_000

/** Stops at the first conflict: the process that changed the record has also set its due time. */
export async function advanceSchedule(
  config: ScheduleSetConfig,
  records: RecordStore,
  { key, value, version }: StoredRecord,
): Promise<void> {
  const { node, subject, space, timesOf } = config
  let schedule = parseSchedule(subject, value)
  let expected: bigint | undefined = version
  const times = timesOf(schedule.timing, schedule.throughMs - 1)
  const put = (from: bigint, { schedule: next, ...due }: Decision) =>
    records.put({
      space,
      key,
      expected: from,
      value: JSON.stringify(next),
      evenIfFull: true,
      ...due,
    })

  if (!schedule.isPending) {
    const decision = await decide(config, key, schedule, times)
    expected = await put(expected, decision)
    schedule = decision.schedule
    if (expected === undefined || !schedule.isPending) return
  }
  await beginJob(config, key, schedule)
  const nowMs = node.runtime.clock.wallMs()
  const nextMs = schedule.isPaused ? undefined : times.next(cursorOf(schedule, nowMs))
  await put(expected, {
    schedule: { ...schedule, isPending: undefined },
    // If this clock is behind the record, the next advance handles that at once.
    dueInMs:
      schedule.requestedAtMs !== undefined || isBlockedByClockSkew(schedule, times, nowMs)
        ? 0
        : toDueInMs(nextMs, nowMs),
  })
}

/** Chooses among: nothing is due; a run is due but must wait for the previous one; a run is due and becomes pending. */
async function decide(
  config: ScheduleSetConfig,
  key: string,
  { earlyWakeups = 0, ...stored }: StoredSchedule,
  times: DueTimes,
): Promise<Decision> {
  const nowMs = Math.floor(config.node.runtime.clock.wallMs())
  const schedule = checkClock(config, key, stored, times, nowMs)
  const { isPaused, requestedAtMs } = schedule
  const cursorMs = cursorOf(schedule, nowMs)
  const { dueMs, atMs }: NextDue = isPaused ? {} : nextDue(times, config.missed, cursorMs, nowMs)
  const advanceTo = (toMs: number | undefined): StoredSchedule =>
    toMs === undefined
      ? schedule
      : { ...schedule, ...advancePosition(schedule, toMs, nowMs, times) }
  const runMs = dueMs ?? requestedRunMs(schedule)
  if (runMs === undefined) {
    // This process's clock may be the wrong one, so let other processes try soon.
    const isAheadOfClock = !isPaused && isBlockedByClockSkew(schedule, times, nowMs)
    const dueInMs = isAheadOfClock ? aheadOfClockRetryMs : toDueInMs(atMs, nowMs)
    const skippedMs = times.last(cursorMs, nowMs)
    // The store's clock has made the record due before ours has. Either may be wrong, so look again at doubling intervals.
    const recheckMs = toleranceMs * 2 ** earlyWakeups
    if (skippedMs === undefined && dueInMs !== 'never' && dueInMs > recheckMs)
      return { schedule: { ...schedule, earlyWakeups: earlyWakeups + 1 }, dueInMs: recheckMs }
    return { schedule: advanceTo(skippedMs), dueInMs }
  }
  const firstMs = times.next(cursorMs) ?? nowMs
  const wait = await resolveOverlap(config, {
    key,
    schedule,
    nowMs,
    sinceMs: requestedAtMs ?? firstMs,
    intervalMs: requestedAtMs === undefined ? firstMs - cursorMs : undefined,
  })
  if (wait !== undefined)
    return { schedule: { ...schedule, stopping: wait.stopping }, dueInMs: wait.inMs }
  // With `replace`, each missed run would be replaced by the next at once. So a backfilled run is marked, and gets a whole interval.
  const isProtected =
    config.missed === 'all' &&
    config.overlap === 'replace' &&
    isBackfill(times, runMs, nowMs, schedule.stopping !== undefined)
  const pending = {
    lastId: buildJobId(config, key, runMs),
    previousId: schedule.lastId,
    isPending: true,
    isBackfill: isProtected || undefined,
  }
  return {
    schedule: { ...advanceTo(dueMs), ...pending, requestedAtMs: undefined, stopping: undefined },
  }
}

/** A job's id has its time, so a request in the millisecond of the last run must get a later one. */
function requestedRunMs({ requestedAtMs, lastId = '' }: StoredSchedule): number | undefined {
  if (requestedAtMs === undefined) return undefined
  const lastMs = parseDueMs(lastId)
  return lastMs >= requestedAtMs ? lastMs + 1 : requestedAtMs
}

function checkClock(
  { node, name }: ScheduleSetConfig,
  key: string,
  schedule: StoredSchedule,
  times: DueTimes,
  nowMs: number,
): StoredSchedule {
  const { lastId, throughMs } = schedule
  const position = recoverPosition(
    schedule,
    times,
    nowMs,
    lastId === undefined ? [] : [parseDueMs(lastId)],
  )
  if (position === undefined && !isBlockedByClockSkew(schedule, times, nowMs)) return schedule
  const event = position === undefined ? 'scheduleAheadOfClock' : 'scheduleClockRecovered'
  node.observer.event(event, { name, key, through: new Date(throughMs).toISOString() })
  return { ...schedule, ...position }
}

function buildJobId({ node, name }: ScheduleSetConfig, key: string, dueMs: number): string {
  const fullPrefix = `${encodeURIComponent(name)}/${key}${node.runtime.idSuffix ?? ''}`
  const prefix =
    fullPrefix.length <= 170
      ? fullPrefix
      : node.runtime.cryptography.hmac(new Uint8Array(32), fullPrefix)
  return `${prefix}@${new Date(dueMs).toISOString()}`
}

async function beginJob(
  { node, name, target }: ScheduleSetConfig,
  key: string,
  schedule: StoredSchedule,
): Promise<void> {
  const { lastId: id = '', version } = schedule
  const { client } = target
  const options = { id, ...pickJobOptions(schedule) }
  try {
    const input = decodeValue(schedule.input)
    // A job's worker upgrades an old input. A workflow begins on its present version.
    await client.add(
      client.options.kind === 'job'
        ? prepareJob(client, input, options, { version })
        : await target.prepare(input, options),
    )
    const lagMs = Math.max(0, node.runtime.clock.wallMs() - parseDueMs(id))
    node.observer.measure('scheduleLagMs', lagMs, { name })
  } catch (error) {
    // The job was already begun, and `set` has changed the input since.
    if (isHoldfastError(error) && error.code === 'id-reused') return
    if (!isInputFault(error)) throw error
    node.observer.event('scheduleSkipped', { name, key, id, ...errorFields(error) })
  }
}

/** Other `invalid` errors, such as a missing privilege, concern the store. The due time stays pending until that is repaired. */
const isInputFault = (error: unknown): boolean =>
  isRefusedValue(error) ||
  (isHoldfastError(error) && ['schema-mismatch', 'corrupt-data'].includes(error.code))
