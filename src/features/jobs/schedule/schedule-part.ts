/**
 * The polling loop of a schedule, which waits for the next due time and tries to claim it. A lease identifies the owner of a
 * run. The record lists the unfinished runs, so that another process can repeat them after a crash.
 *
 * Each poll reads the record, and does one of two things:
 * - If a time is due and `overlap` leaves room, it takes the lease of a free *slot*, and adds the run to the record by compare-and-set.
 * - Otherwise it looks at the open runs. It takes over those whose leases are free, and with `replace` aborts its own if the next is due.
 */

import { errorFields } from '../../../core/errors/describe-error.ts'
import { type ClosedError, outcomeOf } from '../../../core/errors/errors.ts'
import { requireInteger } from '../../../core/options/arguments.ts'
import type { HoldfastNode, Part } from '../../../core/ports/node.ts'
import { trackWrites } from '../../../core/primitives/calls/pending-writes.ts'
import { isBackfill } from '../../../core/primitives/cron/backfill.ts'
import { advancePosition, cursorOf } from '../../../core/primitives/cron/clock-gaps.ts'
import { type ControlAction, refuseTimedPause } from '../../../core/primitives/cron/control.ts'
import { type NextDue, nextDue } from '../../../core/primitives/cron/next-due.ts'
import { type LeaseHolder, leaseHolder } from '../../../core/primitives/lease/lease-holder.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import { type CronClaim, createCronClaim } from './cron-claim.ts'
import { createLocalRuns, type LocalRuns } from './local-runs.ts'
import {
  type OpenRun,
  openScheduleRecord,
  type ScheduleRecord,
  type ScheduleState,
  scheduleSpace,
} from './schedule-record.ts'
import type { Schedule, ScheduleDefinition } from './types.ts'

/** A change of the wall clock is noticed within this time. */
const pollMsMax = 60_000
/** The delay after a failed poll, or after losing the race for a run. */
const retryMs = 1_000
const openMax = 100
/** How long a shutdown waits for its last write to the record. */
const lastWriteMs = 1_000

export function createSchedulePart(
  node: HoldfastNode,
  definition: ScheduleDefinition,
): Part & Schedule {
  const { name, ttlMs } = definition
  const { runtime, observer } = node
  const { timers, tasks } = runtime
  const wake = notifier(timers)
  let polling: Promise<void> | undefined
  let leases: LeaseHolder | undefined
  let runs: LocalRuns | undefined
  let claim: CronClaim | undefined
  let record: ScheduleRecord | undefined
  /** It had runs when it began to stop, so other processes are woken to repeat them or to start the next. */
  let hadRuns = false
  /** A later definition starts the runs. This one polls until its own have ended, because only it can abort them. */
  let isRetired = false
  const lifecycle = createLifecycle(`the schedule "${name}"`, {
    async drain(drainMs, reason) {
      hadRuns ||= runs !== undefined && !runs.isIdle()
      const endMs = runtime.clock.monotonicMs() + drainMs
      // An engine that does not answer must not hold up the shutdown.
      if (polling) await settledWithin(timers, Math.max(drainMs, lastWriteMs), polling)
      if (!runs) return
      hadRuns ||= !runs.isIdle()
      await settledWithin(timers, Math.max(0, endMs - runtime.clock.monotonicMs()), runs.allEnded())
      const written = runs.abort(reason).catch((error: unknown) => {
        observer.event('scheduleDelayed', { name, ...errorFields(error) })
      })
      await settledWithin(timers, lastWriteMs, written)
    },
    async close(reason) {
      await leases?.close(reason as ClosedError)
      if (!hadRuns || record === undefined) return
      // Without it, the others find the free lease at their next poll.
      await settledWithin(timers, lastWriteMs, record.wakeOthers())
    },
  })
  const signal = lifecycle.stopping
  const polls = trackOutage(node, {
    task: `schedule "${name}"`,
    fields: { name },
    failedEvent: 'scheduleDelayed',
    signal,
  })

  async function loop(poll: () => Promise<number>): Promise<void> {
    while (!signal.aborted && !(isRetired && runs?.isIdle())) {
      wake.clear()
      const waitMs = await polls
        .track(poll())
        .catch((error: unknown) => (outcomeOf(error) === 'invalid' ? pollMsMax : retryMs))
      if (waitMs > 0) await wake.wait({ timeoutMs: waitMs, signal, background: true })
    }
  }

  const writes = trackWrites(node, `the schedule "${name}"`)
  const control = (action: ControlAction): Promise<void> =>
    writes.run(name, action, action, storeControl)

  async function storeControl(action: ControlAction): Promise<void> {
    const { line, missed } = definition
    const stored = openScheduleRecord(await node.port('records'), name, line, missed)
    await stored.control(action, Math.floor(runtime.clock.wallMs()))
    wake.notify()
  }

  return {
    ...lifecycle.running,
    async pause(options?: unknown) {
      refuseTimedPause(`the schedule "${name}"`, options)
      await control('pause')
    },
    resume: () => control('resume'),
    trigger: () => control('run-now'),
    role: 'source',
    workInFlight: () => Number(runs?.isIdle() === false),
    async quiesce() {
      isRetired = true
      hadRuns = runs?.isIdle() === false
      wake.notify()
      await polling
    },
    async start() {
      const [store, records] = await Promise.all([node.port('leases'), node.port('records')])
      if (signal.aborted || polling) return
      const { ttlMinMs } = store.capabilities
      requireInteger(`ttlMs of the schedule "${name}"`, ttlMs, ttlMinMs, 3_600_000)
      leases = leaseHolder(runtime, store, { ttlMs, observer })
      record = openScheduleRecord(records, name, definition.line, definition.missed)
      claim = createCronClaim(node, definition, record)
      runs = createLocalRuns(node, definition, { record, leases, ended: wake.notify })
      const poll = createPoller(node, definition, { claim, record, runs }, () => isRetired)
      // Only a pause, a resume, a trigger and the shutdown of a busy process wake it.
      const unwatch = records.watch(scheduleSpace, wake.notify)
      polling = new Promise((resolve) => {
        tasks.spawn('schedule', () => loop(poll).finally(unwatch).finally(resolve))
      })
    },
  }
}

/** Returns a function that starts what is due, and resolves with the delay until the next poll. */
function createPoller(
  { runtime: { clock, random, probe } }: HoldfastNode,
  { name, times, missed, overlap, ttlMs }: ScheduleDefinition,
  { claim, record, runs }: { claim: CronClaim; record: ScheduleRecord; runs: LocalRuns },
  isRetired: () => boolean,
): () => Promise<number> {
  /** A backfilled run gets a whole interval before it is replaced, although its successor is due from the start. */
  let backfill: { readonly dueMs: number; readonly untilMs: number } | undefined
  /** The run that starts next replaces one that this process has aborted. */
  let hasReplaced = false

  function onStarted(dueMs: number): void {
    if (missed !== 'all' || overlap !== 'replace') return
    if (isBackfill(times, dueMs, clock.wallMs(), hasReplaced))
      backfill = { dueMs, untilMs: clock.monotonicMs() + (times.next(dueMs) ?? dueMs) - dueMs }
    hasReplaced = false
  }

  /** Takes over the open runs whose process has crashed. */
  async function takeOver(open: readonly OpenRun[], isReplaced: boolean): Promise<void> {
    for (const run of open) {
      const isProtected = run.dueMs === backfill?.dueMs && clock.monotonicMs() < backfill.untilMs
      if (!runs.has(run)) {
        if (isRetired()) continue
        await runs.resume(run, isReplaced && missed !== 'all')
        onStarted(run.dueMs)
      } else if (isReplaced && !isProtected) {
        runs.replace(run)
        hasReplaced = true
      }
    }
  }

  async function begin(state: ScheduleState, dueMs: number, nowMs: number): Promise<number> {
    const taken = new Set(state.open.map(({ slot }) => slot))
    let slot = 0
    while (taken.has(slot)) slot += 1
    const next = { ...state, ...advancePosition(state, dueMs, nowMs, times) }
    const isBegun = await runs.begin(next, { dueMs, slot, attempt: 1 })
    if (isBegun) onStarted(dueMs)
    return isBegun ? 0 : retryMs * (0.5 + random.fraction('schedule-look'))
  }

  return async () => {
    const nowMs = Math.floor(clock.wallMs())
    const state = await (isRetired() ? record : claim).read(nowMs)
    const cursorMs = cursorOf(state, nowMs)
    const due: NextDue = state.isPaused
      ? { atMs: times.next(nowMs) }
      : nextDue(times, missed, cursorMs, nowMs)
    // A requested run gets a due time that no run has had.
    const requestedMs =
      state.requestedAtMs === undefined ? undefined : Math.max(nowMs, cursorMs + 1)
    const { dueMs = requestedMs, atMs = Number.POSITIVE_INFINITY } = due
    const hasCapacity = state.open.length < (overlap === 'allow' ? openMax : 1)
    if (dueMs !== undefined && hasCapacity && !isRetired()) return begin(state, dueMs, nowMs)
    await takeOver(state.open, dueMs !== undefined && overlap === 'replace')
    if (Number.isFinite(atMs)) probe.note('scheduleDue', { name, atMs })
    // Poll for the end of a blocking run, because its process may stop without starting the next.
    const waitedMs = nowMs - (state.requestedAtMs ?? times.next(cursorMs) ?? nowMs)
    const nextMs = dueMs === undefined ? Math.max(1, atMs - nowMs) : Math.max(retryMs, waitedMs / 2)
    return Math.min(pollMsMax, nextMs, state.open.length === 0 ? pollMsMax : ttlMs / 2)
  }
}
