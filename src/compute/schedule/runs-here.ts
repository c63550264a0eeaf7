/**
 * The runs of a schedule in this process: each under a lease, and ended in the record before the lease goes.
 */
import { ClosedError, isHoldfastError, outcomeOf } from '../../errors.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import type { HeldLease, LeaseHolder } from '../../primitives/lease/lease-holder.ts'
import { timeoutExecutor } from '../../resilience/timeout.ts'
import { backoffMs } from '../../runtime/backoff.ts'
import { sleep } from '../../runtime/sleep.ts'
import type { ScheduleDefinition } from './schedule-part.ts'
import type { OpenRun, ScheduleRecord, ScheduleState } from './schedule-record.ts'

export interface RunsHere {
  has(run: OpenRun): boolean
  /** @returns `false`: somebody else has begun one. */
  begin(state: ScheduleState, run: OpenRun): Promise<boolean>
  /** Runs it again if its process has died. @param isReplaced only ends it: the next one is due. */
  resume(run: OpenRun, isReplaced: boolean): Promise<void>
  /** Its signal aborts: the next one is due. */
  replace(run: OpenRun): void
  allEnded(): Promise<unknown>
  /** They stay open, so that other processes run them again. */
  abort(reason: ClosedError): void
}

interface RunHere {
  readonly replaced: AbortController
  readonly ended: Promise<void>
}

const pause = { baseMs: 100, capMs: 5_000, jitter: 'equal' } as const

export function runsHere(
  { runtime, observer }: HoldfastNode,
  { name, run, timeoutMs }: ScheduleDefinition,
  context: { readonly record: ScheduleRecord; readonly leases: LeaseHolder; ended(): void },
): RunsHere {
  const { record, leases } = context
  const running = new Map<number, RunHere>()
  const stopped = new AbortController()
  const below = `schedule/${name.replaceAll('%', '%25').replaceAll('/', '%2F')}/`
  const bounded = timeoutMs === undefined ? undefined : timeoutExecutor(runtime, { timeoutMs })

  /** @returns is the run over, whatever came of it? Not if another process should run it again. */
  async function work(
    { dueMs }: OpenRun,
    signal: AbortSignal,
    replaced: AbortSignal,
  ): Promise<boolean> {
    const due = new Date(dueMs)
    const id = `${name}/${due.toISOString()}`
    const call = async (given: AbortSignal): Promise<unknown> => run({ due, id, signal: given })
    try {
      const attributes = { schedule: name, id }
      await observer.span(`run ${name}`, { kind: 'consumer', attributes }, () =>
        bounded ? bounded.execute((attempt) => call(attempt.signal), { signal }) : call(signal),
      )
    } catch (error) {
      if (signal.aborted) return replaced.aborted
      observer.event('scheduledRunFailed', { name, id, error: String(error) })
    }
    return true
  }

  /** Until the record says so: else it would run again. @returns `false`: it does, elsewhere. */
  async function end(open: OpenRun): Promise<boolean> {
    for (let failures = 1; ; failures += 1) {
      try {
        return await record.end(open)
      } catch (error) {
        if (!isHoldfastError(error) || outcomeOf(error) === 'invalid') throw error
        const pauseMs = backoffMs(pause, runtime.random, 'schedule-end', failures)
        await sleep(runtime.timers, pauseMs, { signal: stopped.signal })
      }
    }
  }

  async function runAll(open: OpenRun, lease: HeldLease, replaced: AbortSignal): Promise<void> {
    const signal = AbortSignal.any([lease.signal, replaced, stopped.signal])
    try {
      if (signal.aborted || !(await work(open, signal, replaced))) return
      if (!(await end(open))) return
      observer.event('scheduledRunEnded', { name, due: new Date(open.dueMs).toISOString() })
    } catch (error) {
      if (!stopped.signal.aborted) {
        observer.event('scheduleDelayed', { name, error: String(error) })
      }
    } finally {
      await lease[Symbol.asyncDispose]()
    }
  }

  function launch(open: OpenRun, lease: HeldLease): void {
    const replaced = new AbortController()
    const ended = new Promise<void>((resolve) => {
      runtime.tasks.spawn('scheduled-run', async () => {
        await runAll(open, lease, replaced.signal)
        running.delete(open.dueMs)
        resolve()
        context.ended()
      })
    })
    running.set(open.dueMs, { replaced, ended })
  }

  return {
    has: ({ dueMs }) => running.has(dueMs),
    async begin(state, open) {
      const lease = await leases.tryAcquire(below + open.slot)
      if (lease === undefined) return false
      let isBegun = false
      try {
        isBegun = await record.begin(state, open)
      } finally {
        if (!isBegun) await lease[Symbol.asyncDispose]()
      }
      if (isBegun) launch(open, lease)
      return isBegun
    },
    async resume(open, isReplaced) {
      const lease = await leases.tryAcquire(below + open.slot)
      if (lease === undefined) return
      let mine: OpenRun | undefined
      try {
        // It may have ended between the look and the lease.
        mine = await record.takeOver(open)
        if (mine !== undefined && isReplaced) {
          await record.end(mine)
          mine = undefined
          context.ended()
        }
      } finally {
        if (mine === undefined) await lease[Symbol.asyncDispose]()
      }
      if (mine === undefined) return
      observer.event('scheduledRunRepeated', { name, due: new Date(mine.dueMs).toISOString() })
      launch(mine, lease)
    },
    replace({ dueMs }) {
      running.get(dueMs)?.replaced.abort(new ClosedError('the next run is due, and replaces this'))
    },
    allEnded: () => Promise.all(Array.from(running.values(), ({ ended }) => ended)),
    abort: (reason) => stopped.abort(reason),
  }
}
