/**
 * A stored schedule as `find` and `list` give it.
 */

import { errorFields } from '../../../core/errors/describe-error.ts'
import type { StoredRecord } from '../../../core/ports/record-store.ts'
import { pickBounds } from '../../../core/primitives/cron/bounds.ts'
import { cursorOf } from '../../../core/primitives/cron/clock-gaps.ts'
import { decodeValue } from '../core/values.ts'
import type { ScheduleSetConfig } from './config.ts'
import { parseSchedule, pickJobOptions } from './stored-schedule.ts'
import type { FoundSchedule } from './types.ts'

export function toScheduleView(
  { node, subject, target, timesOf }: ScheduleSetConfig,
  { key, value }: StoredRecord,
): FoundSchedule<unknown> {
  const schedule = parseSchedule(subject, value)
  const { timing, version = 1, throughMs, lastId, isPaused } = schedule
  const cursorMs = cursorOf(schedule, node.runtime.clock.wallMs())
  const nextMs = isPaused ? undefined : timesOf(timing, throughMs - 1).next(cursorMs)
  const view = {
    key,
    ...('everyMs' in timing ? { everyMs: timing.everyMs, ...pickBounds(timing) } : timing),
    input: decodeValue(schedule.input),
    ...pickJobOptions(schedule),
    next: nextMs === undefined ? undefined : new Date(nextMs),
    ...(lastId !== undefined && { lastId }),
    ...(isPaused && { isPaused }),
  }
  if (target.upgrade === undefined) return view
  try {
    return { ...view, input: target.upgrade(view.input, version) }
  } catch (error) {
    // The timing is still useful, but the caller must not write this input back as the current version.
    const get = (): never => {
      throw error
    }
    return Object.defineProperty(view, 'input', { get, enumerable: true })
  }
}

export function toViewIfReadable(
  config: ScheduleSetConfig,
  record: StoredRecord,
): FoundSchedule<unknown>[] {
  try {
    return [toScheduleView(config, record)]
  } catch (error) {
    const { node, name } = config
    node.observer.event('scheduleUnreadable', { name, key: record.key, ...errorFields(error) })
    return []
  }
}
