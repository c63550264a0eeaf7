/**
 * The order of a node's graceful shutdown: whatever running code may still need stops after that code has ended.
 *
 * 1. Sources stop, so that no new work arrives.
 * 2. The running calls end. They may still wait for workers.
 * 3. Workers stop.
 * 4. The call gate closes, and the tools stop, which calls and workers have used until now.
 * 5. Background tasks end, then the drivers close, and last the runtime, whose timers they need.
 *
 * All steps share one deadline, `drainMs` after the start.
 */
import { errorFields } from '../core/errors/describe-error.ts'
import { DeadlineExceededError } from '../core/errors/errors.ts'
import type { Observer } from '../core/observability/observer.ts'
import type { PoolHolds } from '../core/options/pool-holds.ts'
import type { Part } from '../core/ports/node.ts'
import type { Runtime } from '../core/runtime/runtime.ts'
import { scheduleTimeout } from '../core/runtime/sleep.ts'
import type { BackgroundTasks } from './background-tasks.ts'
import type { NodeCallGate } from './call-gate.ts'
import type { PartRegistry, Role } from './parts.ts'
import type { PortOpener } from './port-opener.ts'

export interface ShutdownContext {
  readonly runtime: Runtime
  readonly observer: Observer
  readonly parts: PartRegistry
  readonly callGate: NodeCallGate
  readonly tasks: BackgroundTasks
  readonly ports: PortOpener
  readonly pools: PoolHolds
  /** Ends the check for unclaimed work. */
  readonly stopWatch: (() => Promise<void>) | undefined
  onStopped(): void
  closeRuntime(): Promise<void>
}

/**
 * The shares of the remaining time for which running calls delay the workers and the tools, so that a call which never ends
 * leaves them time to drain. The call's own part still waits until the end.
 */
const callShares = { workers: 0.5, tools: 0.9 } as const

/**
 * How long after `drainMs` the parts may take for their last writes, and the drivers to close. Each step gets `stepMinMs` even if
 * the one before it was late.
 */
const cleanup = { partsMs: 3_000, portsMs: 5_000, stepMinMs: 500 } as const

/**
 * Failures are reported as events. What does not stop in time, as with a silent server, goes on in the background.
 * @param isDefault the caller did not pass `drainMs`.
 */
export async function shutDown(
  {
    runtime,
    observer,
    parts,
    callGate,
    tasks,
    ports,
    pools,
    stopWatch,
    onStopped,
    closeRuntime,
  }: ShutdownContext,
  drainMs: number,
  isDefault: boolean,
): Promise<void> {
  const { clock, timers } = runtime
  let endMs = clock.monotonicMs() + drainMs
  const remainingMs = (): number => Math.max(0, Math.round(endMs - clock.monotonicMs()))
  const onFailure = (part: string, error: unknown): void =>
    observer.event('partStopFailed', { part, ...errorFields(error) })

  /** @returns whether the step ended in time. */
  function awaitStep(part: string, step: Promise<unknown>, extraMs: number): Promise<boolean> {
    const waitMs = Math.max(cleanup.stepMinMs, endMs + extraMs - clock.monotonicMs())
    return new Promise((resolve) => {
      const timer = scheduleTimeout(timers, waitMs, () => {
        onFailure(part, new DeadlineExceededError('unknown', 'it did not end after drainMs'))
        resolve(false)
      })
      void step.then(() => {
        timer.cancel()
        resolve(true)
      })
    })
  }

  async function stopPart(key: string, part: Part): Promise<void> {
    const hasDeadline = !(isDefault && part.hasOwnDrainMs)
    const stop = async (): Promise<void> => part.stop(hasDeadline ? { drainMs: remainingMs() } : {})
    const stopped = stop().catch((error: unknown) => onFailure(key, error))
    if (hasDeadline) await awaitStep(key, stopped, cleanup.partsMs)
    else {
      await stopped
      // The part's own `drainMs` may be longer than the node's default. The later steps then count their extra time from now.
      endMs = Math.max(endMs, clock.monotonicMs())
    }
  }

  const stopParts = (role: Role): Promise<unknown> =>
    Promise.all(parts.withRole(role).map(([key, part]) => stopPart(key, part)))

  parts.beginStop()
  for (const [, part] of [...parts.withRole('worker'), ...parts.withRole('tool')]) part.windDown?.()
  await stopParts('source')
  await callGate.waitForRunning(remainingMs() * callShares.workers)
  // A call that awaits a saga would fail, and release its lock while another process continues the saga.
  await callGate.waitForAwaitedWork(remainingMs)
  await stopParts('worker')
  if (stopWatch) await stopWatch()
  await callGate.close(remainingMs() * callShares.tools)
  parts.close()
  const tools = stopParts('tool')
  // Each tool has begun to stop, and refuses its own calls from now on.
  callGate.release()
  await tools
  parts.clear()
  await tasks.waitForIdle(remainingMs())
  const releasing = pools.release().catch((error: unknown) => onFailure('port', error))
  const closing = Promise.all([ports.close(), releasing]).then(([errors]) => {
    for (const error of errors) onFailure('port', error)
  })
  const isClosed = await awaitStep('port', closing, cleanup.portsMs)
  onStopped()
  if (isClosed) await closeRuntime()
  // The drivers still need their timers.
  else runtime.tasks.spawn('closing the runtime', () => closing.then(closeRuntime))
}
