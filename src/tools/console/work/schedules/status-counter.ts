/**
 * Counts the schedules of a group by status. Records have no index of status, so a large group is read over several requests, and
 * its counts are then kept for a while.
 */
import type { RecordStore } from '../../../../core/ports/record-store.ts'
import type { Clock } from '../../../../core/runtime/clock.ts'
import type { WorkName } from '../types.ts'
import { type ScheduleGroup, statuses } from './schedule-group.ts'

type StatusCounts = Pick<WorkName, 'counts' | 'isPartial'>

export interface StatusCounter {
  /** @param untilMs a deadline on the monotonic clock. At least one page is read. */
  count(group: ScheduleGroup, records: RecordStore, untilMs: number): Promise<StatusCounts>
  /** After an action, the next request counts again. */
  invalidate(name: string): void
}

interface State {
  /** The result of the last complete pass. */
  last?: StatusCounts
  restUntilMs: number
  pass?: Pass | undefined
  reading?: Promise<void> | undefined
}

interface Pass {
  readonly counts: Record<string, number>
  after?: string
  spentMs: number
}

const pageSize = 500
/** The pause between passes over a group of more than one page. */
const pause = { minMs: 10_000, factor: 20 } as const

export function createStatusCounter(clock: Clock): StatusCounter {
  const states = new Map<string, State>()

  async function read(group: ScheduleGroup, records: RecordStore, state: State, untilMs: number) {
    const counts = Object.fromEntries(statuses.map(({ status }) => [status, 0]))
    state.pass ??= { counts, spentMs: 0 }
    const { pass } = state
    do {
      const { after } = pass
      const beganMs = clock.monotonicMs()
      const page = await records.list(group.space, { limit: pageSize, ...(after && { after }) })
      for (const { status } of await group.toEntries(page, Math.floor(clock.wallMs())))
        pass.counts[status] = (pass.counts[status] ?? 0) + 1
      pass.spentMs += clock.monotonicMs() - beganMs
      pass.after = page.at(-1)?.key ?? ''
      if (page.length < pageSize) {
        const pauseMs = after === undefined ? 0 : Math.max(pause.minMs, pause.factor * pass.spentMs)
        state.last = { counts: pass.counts, isPartial: false }
        state.restUntilMs = clock.monotonicMs() + pauseMs
        state.pass = undefined
        return
      }
    } while (clock.monotonicMs() < untilMs)
  }

  return {
    async count(group, records, untilMs) {
      const state = states.get(group.name) ?? { restUntilMs: 0 }
      states.set(group.name, state)
      if (clock.monotonicMs() >= state.restUntilMs)
        state.reading ??= read(group, records, state, untilMs).finally(() => {
          state.reading = undefined
        })
      await state.reading
      return state.last ?? { counts: { ...state.pass?.counts }, isPartial: true }
    },
    invalidate: (name) => void states.delete(name),
  }
}
