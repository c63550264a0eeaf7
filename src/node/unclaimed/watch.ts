/**
 * Checks for unclaimed work once a minute, and for a scrape. Its readers load at the first check.
 */
import { errorFields } from '../../core/errors/describe-error.ts'
import { isSlowPoll, untilNextPollMs } from '../../core/options/slow-poll.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import type { Timer } from '../../core/runtime/clock.ts'
import { withoutContext } from '../../core/runtime/lifecycle/continuation.ts'
import { openOnce } from '../../core/runtime/lifecycle/open-once.ts'
import { settledWithin } from '../../core/runtime/sleep.ts'
import type { PartRegistry } from '../parts.ts'
import type { PortOpener } from '../port-opener.ts'

const firstCheckMs = 10_000
const checkEveryMs = 60_000
const withdrawMs = 1_000

export type MonitorLoader = () => Promise<typeof import('./monitor.ts')>

/** Not a `lazyModule`, which every simulation would load. */
export const importMonitor: MonitorLoader = () => import('./monitor.ts')

/** @returns a function that ends the watch, and never rejects. */
export function watchUnclaimedWork(
  node: HoldfastNode,
  ports: PortOpener,
  parts: PartRegistry,
  load: MonitorLoader,
): () => Promise<void> {
  const { runtime, observer } = node
  const { clock, timers } = runtime
  const loadMonitor = openOnce(async () => {
    const { UnclaimedMonitor } = await load()
    return new UnclaimedMonitor(node, ports, parts)
  })
  let timer: Timer | undefined
  let isStopped = false

  /** A database that suspends when it is idle is woken only together with the other polls. */
  function schedule(delayMs: number): void {
    const pollMs = ports.idlePollMs()
    const alignMs = isSlowPoll(pollMs) ? untilNextPollMs(clock.monotonicMs() + delayMs, pollMs) : 0
    timer = timers.schedule(delayMs + alignMs, () => void check(), { background: true })
  }

  async function check(): Promise<void> {
    try {
      // A process without workers makes no polls, and must not begin to.
      if (parts.running().names.length > 0) {
        const monitor = await loadMonitor()
        if (!isStopped) await monitor.check(2.5 * Math.max(checkEveryMs, ports.idlePollMs()))
      }
    } catch (error) {
      const task = 'the check for unclaimed work'
      if (!isStopped) observer.event('taskFailed', { task, ...errorFields(error) })
    }
    if (!isStopped) schedule(checkEveryMs)
  }

  void withoutContext(timers, async () => schedule(firstCheckMs))
  const withdrawGauges = observer.snapshot('unclaimed', async () => (await loadMonitor()).gauges())
  return async () => {
    isStopped = true
    timer?.cancel()
    withdrawGauges()
    if (loadMonitor.current) await settledWithin(timers, withdrawMs, loadMonitor.current.stop())
  }
}
