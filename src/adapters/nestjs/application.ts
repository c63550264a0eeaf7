/**
 * The workers and listeners of one application, and their drain.
 */
import type { HoldfastNode, Running } from '../../core/ports/node.ts'
import { settledWithin } from '../../core/runtime/sleep.ts'
import type { Features } from './features.ts'

export interface ApplicationPlan {
  readonly features: Features
  /** The tokens of all providers. */
  readonly tokens: ReadonlySet<unknown>
  readonly drainMs: number
  readonly runsWorkers: boolean
  readonly runsCronJobs: boolean
}

export interface Application extends ApplicationPlan {
  readonly node: HoldfastNode
  readonly workers: Running[]
  /** Aborts when the workers have stopped. */
  readonly drained: AbortSignal
  /** Runs a listener, for which the drain waits. */
  track(listener: () => Promise<unknown>): Promise<unknown>
  /** Stops all workers, and waits for their work in flight and its listeners, for `drainMs` in all. */
  drain(): Promise<void>
}

export function createApplication(plan: ApplicationPlan): Application {
  const { features, drainMs } = plan
  const { node } = features
  const { clock, timers } = node.runtime
  const workers: Running[] = []
  const listening = new Set<Promise<unknown>>()
  const drained = new AbortController()
  let draining: Promise<void> | undefined

  async function drain(): Promise<void> {
    const untilMs = clock.monotonicMs() + drainMs
    await Promise.all(workers.map((worker) => worker.stop({ drainMs }))).finally(() =>
      drained.abort(),
    )
    const leftMs = Math.max(0, untilMs - clock.monotonicMs())
    if (listening.size > 0) await settledWithin(timers, leftMs, Promise.allSettled(listening))
  }

  return {
    ...plan,
    node,
    workers,
    drained: drained.signal,
    track(listener) {
      const called = listener().finally(() => listening.delete(called))
      listening.add(called)
      return called
    },
    drain: () => (draining ??= drain()),
  }
}
