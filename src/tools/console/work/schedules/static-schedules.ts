/**
 * The schedules of `schedule()`: each runs a function of the application, and its record keeps the last runs.
 */

import type { StoredRecord } from '../../../../core/ports/record-store.ts'
import { applyControl } from '../../../../core/primitives/cron/control.ts'
import { parseState, scheduleSpace } from '../../../../features/jobs/schedule/schedule-record.ts'
import { createDueTimesCache } from '../../../../features/jobs/schedules/stored-schedule.ts'
import type { WorkAttempt, WorkEntry } from '../types.ts'
import {
  allowedActions,
  boundFacts,
  deriveState,
  flagsOf,
  needsProcess,
  notesOf,
  type ScheduleGroup,
  timeFacts,
} from './schedule-group.ts'

const name = 'schedule()'
const timesOf = createDueTimesCache('a stored schedule')

function read({ key, value }: StoredRecord, nowMs: number) {
  const stored = parseState(key, value)
  const { line, throughMs, open, recent = [] } = stored
  const times = line && timesOf(line, throughMs - 1)
  const last = recent.at(-1)
  const stateFrom = (fromMs: number) => deriveState({ ...stored, throughMs: fromMs }, times, nowMs)
  // With `missed: 'skip'`, due times pass during a run or a restart by design. Two in a row without a run make it late.
  const idleSinceMs = open.length > 0 ? nowMs : Math.max(throughMs, last?.endedAtMs ?? 0)
  const state = stateFrom(stored.skipsMissed ? (times?.next(idleSinceMs) ?? nowMs) : throughMs)
  const { dueAtMs } = stateFrom(stored.skipsMissed ? Math.max(throughMs, nowMs) : throughMs)
  const status = state.status !== 'paused' && last?.error !== undefined ? 'failing' : state.status
  const entry: WorkEntry = {
    kind: 'schedule',
    name,
    id: key,
    dueAtMs,
    status,
    flags: flagsOf(status, state.status === 'late', stored),
    atMs: open.at(-1)?.dueMs ?? last?.dueMs,
    summary: line && `${line.cron} in ${line.timeZone}`,
    error: last?.error,
  }
  return { stored, times, entry }
}

const explainWait = ({ open }: ReturnType<typeof parseState>): string =>
  open.length > 0 ? `its last run has not ended, and ${needsProcess}` : needsProcess

export function createStaticGroup(): ScheduleGroup {
  return {
    name,
    space: scheduleSpace,
    facts: [{ label: 'Runs', text: 'functions of the application' }],
    toEntries: async (records, nowMs) => records.map((record) => read(record, nowMs).entry),
    async toDetail(record, nowMs) {
      const { stored, times, entry } = read(record, nowMs)
      const ended = (stored.recent ?? []).map(
        ({ dueMs: _, ...run }): WorkAttempt => ({
          ...run,
          status: run.error === undefined ? 'completed' : 'failed',
        }),
      )
      const open = stored.open.map(({ dueMs }) => ({ status: 'running', startedAtMs: dueMs }))
      const last = entry.atMs === undefined ? [] : [{ label: 'Last run', atMs: entry.atMs }]
      return {
        ...entry,
        actions: allowedActions(entry),
        facts: [
          ...last,
          ...timeFacts(entry, times, stored.line?.timeZone),
          ...boundFacts(stored.line),
        ],
        values: [],
        attemptList: [...ended, ...open],
        notes: notesOf(entry, explainWait(stored)),
      }
    },
    explainWait: async ({ key, value }) => explainWait(parseState(key, value)),
    planChange({ key, value }, action, nowMs) {
      const stored = parseState(key, value)
      if (action === 'discard') return { expiresInMs: 0, wakes: true }
      const next = applyControl(stored, action, nowMs)
      return next && { value: JSON.stringify(next), wakes: true }
    },
  }
}
