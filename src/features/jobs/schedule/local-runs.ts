/**
 * The runs of a schedule in this process. Each holds a lease, and records its end before it releases the lease.
 */

import { errorFields } from '../../../core/errors/describe-error.ts'
import { ClosedError, isHoldfastError, outcomeOf } from '../../../core/errors/errors.ts'
import { checkResponse } from '../../../core/errors/http-response.ts'
import { throwIfRefusal } from '../../../core/errors/inner-outcome.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { HeldLease, LeaseHolder } from '../../../core/primitives/lease/lease-holder.ts'
import { timeoutExecutor } from '../../../core/resilience/timeout.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { retryUntilDone } from '../../../core/runtime/lifecycle/retry-loop.ts'
import { anySignal } from '../../../core/runtime/lifecycle/shared-signal.ts'
import type { EndedRun, OpenRun, ScheduleRecord, ScheduleState } from './schedule-record.ts'
import type { ScheduleDefinition } from './types.ts'

export interface LocalRuns {
  has(run: OpenRun): boolean
  isIdle(): boolean
  /** Resolves with `false` if another process started a run first. */
  begin(state: ScheduleState, run: OpenRun): Promise<boolean>
  /**
   * Repeats the run if its process has crashed.
   * @param isReplaced ends the run instead, because the next one is due.
   */
  resume(run: OpenRun, isReplaced: boolean): Promise<void>
  /** Aborts the run's signal, because the next run is due. */
  replace(run: OpenRun): void
  allEnded(): Promise<unknown>
  /** Aborts all runs. They stay open in the record, so that other processes repeat them. */
  abort(reason: Error): Promise<void>
}

interface LocalRun {
  readonly open: OpenRun
  readonly replaced: AbortController
  readonly ended: Promise<void>
}

const endBackoff = { baseMs: 100, capMs: 5_000, jitter: 'equal' } as const

export function createLocalRuns(
  { runtime, observer }: HoldfastNode,
  { name, run, timeoutMs, crashesMax }: ScheduleDefinition,
  context: { readonly record: ScheduleRecord; readonly leases: LeaseHolder; ended(): void },
): LocalRuns {
  const { record, leases } = context
  const running = new Map<number, LocalRun>()
  const stopped = new AbortController()
  const endOutage = trackOutage(
    { runtime, observer },
    {
      task: `end of a run of schedule "${name}"`,
      fields: { name },
      failedEvent: 'scheduleDelayed',
      signal: stopped.signal,
    },
  )
  const leasePrefix = `schedule/${name.replaceAll('%', '%25').replaceAll('/', '%2F')}/`
  const idOf = (dueMs: number): string =>
    `${name}/${new Date(dueMs).toISOString()}${runtime.idSuffix ?? ''}`
  const timeout = timeoutMs === undefined ? undefined : timeoutExecutor(runtime, { timeoutMs })

  /** @returns how the run has ended, or `undefined` if another process should run it again. */
  async function callHandler(
    { dueMs }: OpenRun,
    signal: AbortSignal,
    replaced: AbortSignal,
  ): Promise<EndedRun | undefined> {
    const nowMs = (): number => Math.floor(runtime.clock.wallMs())
    const begun = { dueMs, startedAtMs: nowMs() }
    const due = new Date(dueMs)
    const id = idOf(dueMs)
    const call = async (runSignal: AbortSignal): Promise<unknown> =>
      throwIfRefusal(checkResponse(await run({ due, id, signal: runSignal })))
    try {
      const attributes = { schedule: name, id }
      await observer.span(`run ${name}`, { kind: 'consumer', attributes }, () =>
        timeout ? timeout.execute((attempt) => call(attempt.signal), { signal }) : call(signal),
      )
    } catch (error) {
      if (signal.aborted && !replaced.aborted) return undefined
      const fields = errorFields(error)
      if (!signal.aborted) observer.event('scheduledRunFailed', { name, id, ...fields })
      return { ...begun, endedAtMs: nowMs(), error: fields.error, stack: fields.errorStack }
    }
    return { ...begun, endedAtMs: nowMs() }
  }

  /**
   * Retries until the end is recorded, because the run would otherwise repeat. Resolves with `false` if another process has
   * taken it over.
   */
  function recordEnd(open: OpenRun, ended: EndedRun): Promise<boolean> {
    const retry = {
      outage: endOutage,
      signal: stopped.signal,
      backoff: endBackoff,
      stream: 'schedule-end',
    }
    const isFinal = (error: unknown): boolean =>
      !isHoldfastError(error) || outcomeOf(error) === 'invalid'
    return retryUntilDone(runtime, { ...retry, isFinal }, () => record.end(open, ended))
  }

  async function runAndRecord(
    open: OpenRun,
    lease: HeldLease,
    replaced: AbortSignal,
  ): Promise<void> {
    const signal = anySignal([lease.signal, replaced, stopped.signal])
    try {
      const ended = signal.aborted ? undefined : await callHandler(open, signal, replaced)
      if (ended === undefined || !(await recordEnd(open, ended))) return
      observer.event('scheduledRunEnded', { name, due: new Date(open.dueMs).toISOString() })
    } catch (error) {
      if (!stopped.signal.aborted) {
        observer.event('scheduleDelayed', { name, ...errorFields(error) })
      }
    } finally {
      await lease[Symbol.asyncDispose]()
    }
  }

  function launch(open: OpenRun, lease: HeldLease): void {
    const replaced = new AbortController()
    const ended = new Promise<void>((resolve) => {
      runtime.tasks.spawn('scheduled-run', async () => {
        await runAndRecord(open, lease, replaced.signal)
        running.delete(open.dueMs)
        resolve()
        context.ended()
      })
    })
    running.set(open.dueMs, { open, replaced, ended })
  }

  return {
    has: ({ dueMs }) => running.has(dueMs),
    isIdle: () => running.size === 0,
    async begin(state, open) {
      const lease = await leases.tryAcquire(leasePrefix + open.slot)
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
      const lease = await leases.tryAcquire(leasePrefix + open.slot)
      if (lease === undefined) return
      let claimed: OpenRun | undefined
      try {
        // The run may have ended between the poll and the acquisition of the lease.
        claimed = await record.takeOver(open)
        const crashes = claimed === undefined ? 0 : claimed.attempt - 1 - (claimed.stops ?? 0)
        if (claimed !== undefined && (isReplaced || crashes >= crashesMax)) {
          const id = idOf(claimed.dueMs)
          // Report before the write. If its response were lost, no process would report it.
          if (crashes > 0) observer.event('scheduledRunGivenUp', { name, id, crashes })
          await record.end(claimed)
          claimed = undefined
          context.ended()
        }
      } finally {
        if (claimed === undefined) await lease[Symbol.asyncDispose]()
      }
      if (claimed === undefined) return
      observer.event('scheduledRunRepeated', { name, due: new Date(claimed.dueMs).toISOString() })
      launch(claimed, lease)
    },
    replace({ dueMs }) {
      running
        .get(dueMs)
        ?.replaced.abort(new ClosedError('the next run is due and replaces this one'))
    },
    allEnded: () => Promise.all(Array.from(running.values(), ({ ended }) => ended)),
    async abort(reason) {
      const unfinished = Array.from(running.values(), ({ open }) => open)
      stopped.abort(reason)
      try {
        for (const open of unfinished) await record.handOver(open)
      } catch (error) {
        observer.event('scheduleDelayed', { name, ...errorFields(error) })
      }
    },
  }
}
