/**
 * The record of a schedule holds the due time up to which runs have started, and the runs that have not ended. Every write is
 * a compare-and-set, so only one process starts each due time.
 */

import { CorruptDataError, FormatTooNewError, StoreBusyError } from '../../../core/errors/errors.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import type { Position } from '../../../core/primitives/cron/clock-gaps.ts'
import { applyControl, type ControlAction } from '../../../core/primitives/cron/control.ts'
import type { CronSpec } from './cron-spec.ts'

export interface OpenRun {
  readonly dueMs: number
  /** Which of the schedule's leases its process holds. */
  readonly slot: number
  /** 1 for the process that began it; more for those that took it over from a dead one. */
  readonly attempt: number
  /** How many attempts ended in a graceful shutdown, and so were no crash. */
  readonly stops?: number
}

export interface EndedRun {
  readonly dueMs: number
  readonly startedAtMs: number
  readonly endedAtMs: number
  readonly error?: string | undefined
  /** Only the latest failure keeps it. */
  readonly stack?: string | undefined
}

export interface ScheduleState extends Position {
  readonly open: readonly OpenRun[]
  /** The cron expression that last started a run or claimed the record. Absent in records of 0.2. */
  readonly line?: CronSpec | undefined
  /** The last runs, oldest first. Records of 0.2 lack this and the next two fields. */
  readonly recent?: readonly EndedRun[] | undefined
  /** Nothing is due until the schedule is resumed. */
  readonly isPaused?: boolean | undefined
  /** One run was requested, also of a paused schedule. */
  readonly requestedAtMs?: number | undefined
  readonly version: bigint
}

export interface ScheduleRecord {
  /** Creates a missing record at `nowMs`, so that times before the schedule existed are not caught up. */
  read(nowMs: number): Promise<ScheduleState>
  /** Resolves with `false` on a conflict. The caller must then read again. */
  begin(state: ScheduleState, run: OpenRun): Promise<boolean>
  /**
   * Stores this process's cron expression and skips all due times up to `throughMs`.
   * @returns the new version, or `undefined` on a conflict.
   */
  claim(state: ScheduleState, throughMs: number): Promise<bigint | undefined>
  /** Records a graceful shutdown, and leaves the run to another process. */
  handOver(run: OpenRun): Promise<void>
  control(action: ControlAction, nowMs: number): Promise<void>
  /** Makes the other processes read the record now. */
  wakeOthers(): Promise<void>
  /**
   * The caller must hold the lease of the run's slot.
   * @returns the updated run, or `undefined` if it has ended.
   */
  takeOver(run: OpenRun): Promise<OpenRun | undefined>
  /** Idempotent. Resolves with `false` if another process has taken over the run. */
  end(run: OpenRun, ended?: EndedRun): Promise<boolean>
}

export const scheduleSpace = 'schedule'
const space = scheduleSpace
const recentMax = 10
const conflictsMax = 100

export function openScheduleRecord(
  records: RecordStore,
  name: string,
  cronSpec: CronSpec,
  missed?: string,
): ScheduleRecord {
  async function put(
    expected: bigint | 'absent',
    state: Omit<ScheduleState, 'version'>,
  ): Promise<bigint | undefined> {
    const { throughMs, gaps, open, line, recent, isPaused, requestedAtMs } = state
    const value = JSON.stringify({
      format: 1,
      throughMs,
      open,
      line,
      recent,
      isPaused,
      requestedAtMs,
      gaps,
      skipsMissed: missed === 'skip' || undefined,
    })
    return records.put({ space, key: name, expected, value, evenIfFull: true })
  }

  async function read(nowMs: number): Promise<ScheduleState> {
    for (;;) {
      const record = await records.get(space, name)
      if (record !== undefined)
        return { ...parseState(name, record.value), version: record.version }
      await put('absent', { throughMs: nowMs, open: [], line: cronSpec })
    }
  }

  return {
    read,
    async begin({ version, throughMs, gaps, open, recent, isPaused }, run) {
      const begun = await put(version, {
        line: cronSpec,
        throughMs: Math.max(throughMs, run.dueMs),
        gaps,
        open: [...open, run],
        recent,
        isPaused,
      })
      return begun !== undefined
    },
    claim: (state, throughMs) => put(state.version, { ...state, line: cronSpec, throughMs }),
    async handOver({ dueMs, attempt }) {
      for (;;) {
        const state = await read(dueMs)
        const run = state.open.find((entry) => entry.dueMs === dueMs && entry.attempt === attempt)
        if (run === undefined) return
        const next = { ...run, stops: (run.stops ?? 0) + 1 }
        const open = state.open.map((entry) => (entry === run ? next : entry))
        if ((await put(state.version, { ...state, open })) !== undefined) return
      }
    },
    async control(action, nowMs) {
      for (let round = 0; round < conflictsMax; round += 1) {
        const { version: expected, ...state } = await read(nowMs)
        const next = applyControl(state, action, nowMs)
        if (next === undefined) return
        const write = { space, key: name, expected, value: JSON.stringify(next), wakes: true }
        if ((await records.put(write)) !== undefined) return
      }
      throw new StoreBusyError(`the schedule "${name}" keeps being changed by other processes`)
    },
    async wakeOthers() {
      // After a conflict, another process has just read it.
      const record = await records.get(space, name)
      if (record) await records.put({ space, key: name, expected: record.version, wakes: true })
    },
    async takeOver({ dueMs }) {
      for (;;) {
        const state = await read(dueMs)
        const run = state.open.find((entry) => entry.dueMs === dueMs)
        if (run === undefined) return undefined
        const next = { ...run, attempt: run.attempt + 1 }
        const open = state.open.map((entry) => (entry === run ? next : entry))
        if ((await put(state.version, { ...state, open })) !== undefined) return next
      }
    },
    async end({ dueMs, attempt }, ended) {
      for (;;) {
        const state = await read(dueMs)
        const run = state.open.find((entry) => entry.dueMs === dueMs)
        if (run === undefined) return true
        if (run.attempt !== attempt) return false
        const open = state.open.filter((entry) => entry !== run)
        const recent = ended === undefined ? state.recent : withRun(state.recent ?? [], ended)
        if ((await put(state.version, { ...state, open, recent })) !== undefined) return true
      }
    },
  }
}

function withRun(recent: readonly EndedRun[], ended: EndedRun): EndedRun[] {
  const kept = recent.slice(1 - recentMax)
  if (ended.error === undefined) return [...kept, ended]
  return [...kept.map(({ stack: _, ...run }) => run), ended]
}

type StoredSchedule = Omit<ScheduleState, 'version'> & {
  readonly format: number
  /** For the console: a due time that has passed is not overdue. */
  readonly skipsMissed?: true
}

/** @throws {FormatTooNewError | CorruptDataError} */
export function parseState(name: string, text: string): StoredSchedule {
  const stored = (JSON.parse(text) ?? {}) as StoredSchedule
  const { format, throughMs, open } = stored
  if (format > 1) {
    throw new FormatTooNewError(
      `the schedule "${name}" was written by a newer version of Holdfast; upgrade this process`,
    )
  }
  if (format === 1 && Number.isSafeInteger(throughMs) && Array.isArray(open)) {
    return stored
  }
  throw new CorruptDataError(`the record of the schedule "${name}" cannot be read`)
}
