/**
 * The order of a node's graceful shutdown: whatever running code may still need stops after that code has ended.
 */
import { errorFields } from '../errors/describe-error.ts'
import type { Observer } from '../observability/observer.ts'
import type { Runtime } from '../runtime/runtime.ts'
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
}

/**
 * The shares of the remaining time for which running calls delay the workers and the tools, so that a call which never ends
 * leaves them time to drain. The call's own part still waits until the end.
 */
const callShares = { workers: 0.5, tools: 0.9 } as const

/**
 * Never rejects: failures are reported as events.
 * @param isDefault the caller did not pass `drainMs`.
 */
export async function shutDown(
  { runtime, observer, parts, callGate, tasks, ports }: ShutdownContext,
  drainMs: number,
  isDefault: boolean,
): Promise<void> {
  const endMs = runtime.clock.monotonicMs() + drainMs
  const remainingMs = (): number => Math.max(0, Math.round(endMs - runtime.clock.monotonicMs()))
  const report = (part: string, error: unknown): void =>
    observer.event('partStopFailed', { part, ...errorFields(error) })

  async function stopParts(role: Role): Promise<void> {
    const options = { drainMs: remainingMs() }
    await Promise.all(
      parts.withRole(role).map(async ([key, part]) => {
        try {
          await part.stop(isDefault && part.hasOwnDrainMs ? {} : options)
        } catch (error) {
          report(key, error)
        }
      }),
    )
  }

  parts.beginStop()
  await stopParts('source')
  await callGate.waitForRunning(remainingMs() * callShares.workers)
  await stopParts('worker')
  await callGate.close(remainingMs() * callShares.tools)
  parts.close()
  await stopParts('tool')
  parts.clear()
  await tasks.waitForIdle(remainingMs())
  for (const error of await ports.close()) report('port', error)
}
