/**
 * A stored schedule as `find` and `list` give it.
 */

import { errorFields } from '../../errors/describe-error.ts'
import type { StoredRecord } from '../../ports/record-store.ts'
import { cursorOf } from '../../primitives/cron/clock-gaps.ts'
import { decodeValue } from '../core/values.ts'
import type { FoundSchedule } from './contract.ts'
import type { RunnerPlan } from './plan.ts'
import { jobOptionsOf, parsedSchedule } from './stored-schedule.ts'

export function shown(
  { node, subject, target, timesOf }: RunnerPlan,
  { key, value }: StoredRecord,
): FoundSchedule<unknown> {
  const schedule = parsedSchedule(subject, value)
  const { timing, version = 1, throughMs, lastId, isPaused } = schedule
  const cursorMs = cursorOf(schedule, node.runtime.clock.wallMs())
  const nextMs = isPaused ? undefined : timesOf(timing, throughMs - 1).next(cursorMs)
  const found = {
    key,
    ...('everyMs' in timing ? { everyMs: timing.everyMs } : timing),
    input: decodeValue(schedule.input),
    ...jobOptionsOf(schedule),
    next: nextMs === undefined ? undefined : new Date(nextMs),
    ...(lastId !== undefined && { lastId }),
    ...(isPaused && { isPaused }),
  }
  if (target.upgrade === undefined) return found
  try {
    return { ...found, input: target.upgrade(found.input, version) }
  } catch (error) {
    // The timing is still useful, but the caller must not write this input back as the current version.
    const get = (): never => {
      throw error
    }
    return Object.defineProperty(found, 'input', { get, enumerable: true })
  }
}

export function shownIfReadable(plan: RunnerPlan, record: StoredRecord): FoundSchedule<unknown>[] {
  try {
    return [shown(plan, record)]
  } catch (error) {
    const { node, name } = plan
    node.observer.event('scheduleUnreadable', { name, key: record.key, ...errorFields(error) })
    return []
  }
}
