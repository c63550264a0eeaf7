/**
 * A server's side of a rollout. The caller of a one-way procedure counts the call and never learns how it ended, so the
 * server adds the failures to the measurements of its release.
 */
import { isRefusal } from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { Timer } from '../../../core/runtime/clock.ts'
import { type Procedures, registeredName, type Service } from '../rpc/service.ts'
import type { Sample } from './call-samples.ts'
import { followSplit } from './split-follower.ts'

/** The split is followed for so long after the last failure. */
const followMs = 30_000

/** The same handlers, of which those of one-way procedures report their failures. */
export function measureOneWayCalls<Handlers extends object>(
  node: HoldfastNode,
  service: Service<Procedures>,
  handlers: Handlers,
  stopped: AbortSignal,
): Handlers {
  const names = Object.keys(service.procedures).filter((name) => service.procedures[name]?.oneWay)
  if (names.length === 0) return handlers
  const countFailure = failureCounter(node, registeredName(service), stopped)
  const measured = names.map((name) => [
    name,
    async (...values: unknown[]): Promise<unknown> => {
      try {
        return await Reflect.apply(Reflect.get(handlers, name) as () => unknown, handlers, values)
      } catch (error) {
        if (!isRefusal(error)) countFailure()
        throw error
      }
    },
  ])
  return { ...handlers, ...Object.fromEntries(measured) }
}

function failureCounter(node: HoldfastNode, service: string, stopped: AbortSignal): () => void {
  const { release, runtime } = node
  let following: AbortController | undefined
  let idle: Timer | undefined
  let sample: Sample | undefined
  /** Failures before the split is read. `undefined` after that. */
  let early: number | undefined
  stopped.addEventListener('abort', () => following?.abort())

  function follow(): void {
    following = new AbortController()
    const { signal } = following
    early = 0
    runtime.tasks.spawn(`traffic split of ${service}`, () =>
      followSplit(node, service, signal, ({ canary, present }, samples) => {
        const baseline = present === release ? samples.present : undefined
        sample = canary?.release === release ? samples.next : baseline
        if (sample !== undefined) sample.errors += early ?? 0
        early = undefined
      }),
    )
  }

  return () => {
    if (release === undefined || stopped.aborted || !node.hasEngine('records')) return
    if (following === undefined || following.signal.aborted) follow()
    if (early !== undefined) early += 1
    else if (sample !== undefined) sample.errors += 1
    idle?.cancel()
    idle = runtime.timers.schedule(followMs, () => following?.abort(), { background: true })
  }
}
