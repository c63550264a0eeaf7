/**
 * The queue in which an upstream or a route holds calls back while its service is overloaded. Otherwise no call waits in it.
 */
import { FairQueue, type QueueContext } from '../../../core/primitives/calls/fair-queue.ts'

export interface QueuedCall {
  /** Set while it waits. Called when it has a slot, or was shed. */
  onDecided: ((hasSlot: boolean) => void) | undefined
}

export type ServiceQueue = FairQueue<QueuedCall>

/** The bodies belong to the callers, or are still in their sockets, so there is no bound in bytes. */
export function serviceQueue(context: QueueContext, name: string): ServiceQueue {
  return new FairQueue<QueuedCall>(context, {
    name,
    concurrency: Number.POSITIVE_INFINITY,
    waitingMax: 100_000,
    isAdaptive: true,
    start: ({ item }) => item.onDecided?.(true),
    shed: ({ item }) => item.onDecided?.(false),
  })
}
