/**
 * `queue` of `holdfast/messaging`, with the signature of 0.1 beside the current one.
 */
import { queue as currentQueue } from '../../messaging/queue/queue.ts'
import { requireText } from '../../ports/arguments.ts'
import { lazyModule } from '../../runtime/lazy-module.ts'
import { openOnce } from '../../runtime/lifecycle/open-once.ts'
import { byFirstArgument, deferred, queueMethods } from '../dispatch.ts'
import type { Queue, QueueEnvironment, QueueOptions } from '../restored/messaging/queue.ts'

const code = lazyModule(() => import('../restored/messaging/queue.ts'))

interface QueueOf01 {
  /** @deprecated Use `queue(node, name, options)`. */
  // biome-ignore lint/style/useShorthandFunctionType: editors read the tag from a call signature
  <Payload>(
    environment: QueueEnvironment,
    name: string,
    options?: QueueOptions<Payload>,
  ): Queue<Payload>
}

const formerQueue: QueueOf01 = (environment, name, options) => {
  requireText('queue name', name, 200)
  const opened = openOnce(async () => (await code()).queue(environment, name, options))
  return { name, ...deferred(opened, queueMethods) }
}

type CurrentQueue = typeof currentQueue
// The current signatures come first for calls, and last for `ReturnType` and `Parameters`.
export interface QueueFactory extends CurrentQueue, QueueOf01, CurrentQueue {}

/**
 * Defines a durable job queue with at-least-once delivery. It connects when it is first used.
 */
export const queue: QueueFactory = /* @__PURE__ */ byFirstArgument(
  currentQueue,
  'work',
  formerQueue,
)
