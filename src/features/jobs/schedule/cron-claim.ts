/**
 * Keeps the cron expression of a running process in the schedule's record, so that a changed expression applies only from its
 * deployment. While processes with different expressions overlap, each runs its own due times and reclaims the record.
 */

import type { HoldfastNode } from '../../../core/ports/node.ts'
import { passOverExcluded } from '../../../core/primitives/cron/bounds.ts'
import { isBlockedByClockSkew, recoverPosition } from '../../../core/primitives/cron/clock-gaps.ts'
import { effectiveAfterMs, isSameCron, isSameSpec } from './cron-spec.ts'
import type { ScheduleRecord, ScheduleState } from './schedule-record.ts'
import type { ScheduleDefinition } from './types.ts'

export interface CronClaim {
  /** Reads the state, and claims the record if it has another expression. */
  read(nowMs: number): Promise<ScheduleState>
}

export function createCronClaim(
  { runtime: { clock }, observer }: HoldfastNode,
  { name, line, times }: ScheduleDefinition,
  record: ScheduleRecord,
): CronClaim {
  const seenMs = Math.floor(clock.wallMs())
  let hasRead = false
  let reportedThroughMs: number | undefined

  function report({ line: before, throughMs }: ScheduleState, afterMs: number): void {
    const skippedMs = times.last(throughMs, afterMs)
    const skipped = skippedMs === undefined ? undefined : new Date(skippedMs).toISOString()
    if (before !== undefined) {
      observer.event('scheduleChanged', {
        name,
        ...line,
        before: `${before.cron} in ${before.timeZone}`,
      })
    } else if (skipped !== undefined) observer.event('scheduledRunSkipped', { name, due: skipped })
  }

  async function recoverFromClockSkew(state: ScheduleState, nowMs: number): Promise<ScheduleState> {
    const { throughMs, recent = [], open } = state
    const begunMs = [...recent, ...open].map(({ dueMs }) => dueMs)
    const position = recoverPosition(state, times, nowMs, begunMs)
    const fields = () => ({ name, through: new Date(throughMs).toISOString() })
    if (position === undefined) {
      const shouldReport =
        isBlockedByClockSkew(state, times, nowMs) && reportedThroughMs !== throughMs
      if (shouldReport) observer.event('scheduleAheadOfClock', fields())
      if (shouldReport) reportedThroughMs = throughMs
      return state
    }
    const version = await record.claim({ ...state, ...position }, throughMs)
    if (version === undefined) return recoverFromClockSkew(await record.read(nowMs), nowMs)
    observer.event('scheduleClockRecovered', fields())
    return { ...state, ...position, version }
  }

  return {
    async read(nowMs) {
      let state = await record.read(nowMs)
      while (!isSameSpec(state.line, line)) {
        const hasSameCron = isSameCron(state.line, line)
        const afterMs = hasSameCron
          ? passOverExcluded(state.line ?? {}, line, state.throughMs, seenMs)
          : effectiveAfterMs(times, state, seenMs)
        // Use the claimed state without reading again, or two processes could reclaim the record forever.
        const version = await record.claim(state, afterMs)
        if (version !== undefined && !hasRead && !hasSameCron) report(state, afterMs)
        state =
          version === undefined
            ? await record.read(nowMs)
            : { ...state, line, throughMs: afterMs, version }
      }
      hasRead = true
      return recoverFromClockSkew(state, nowMs)
    },
  }
}
