/**
 * Requests to the broker that coordinates a group, each with a deadline. After a failure the next request gets a new
 * client, which looks the coordinator up again.
 */
import { ClosedError } from '../../../core/errors/errors.ts'
import { processHold } from '../../../core/runtime/lifecycle/process-hold.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { awaitResponse } from '../../shared/response-timeout.ts'
import { responseTimeoutMs } from '../client.ts'
import { subscribedTopics } from './assignor.ts'
import {
  type CoordinatorClient,
  type Generation,
  type GroupAddress,
  type GroupClient,
  type GroupOffsets,
  groupError,
  hasCoordinatorMoved,
  isExpelled,
  isRebalancing,
} from './group-client.ts'

export interface GroupCoordinator {
  committed(partitions: readonly number[]): Promise<GroupOffsets>
  /** @returns `false`: the generation is over, and nothing was changed. */
  commit(generation: Generation, offsets: GroupOffsets): Promise<boolean>
  /** Counts the members that subscribe to the topic, or all members during a rebalance. */
  members(): Promise<number>
  hasMember(memberId: string): Promise<boolean>
  leave(memberId: string): Promise<void>
  close(): void
}

const retryDelayMs = 200

export function groupCoordinator(
  client: GroupClient,
  address: GroupAddress,
  { clock, timers }: Runtime,
): GroupCoordinator {
  const hold = processHold(timers)
  let current: CoordinatorClient | undefined
  let committing: Promise<unknown> = Promise.resolve()
  let isClosed = false

  /**
   * Retries until it finds the coordinator. That is safe because other brokers change nothing. A cluster's first group must
   * also wait for a coordinator.
   */
  async function callWithRetries<Reply>(
    request: (target: CoordinatorClient) => Promise<Reply>,
    isWrite: boolean,
  ): Promise<Reply> {
    const endMs = clock.monotonicMs() + responseTimeoutMs
    for (;;) {
      if (isClosed) throw new ClosedError('the logs were closed')
      const isCached = current !== undefined
      current ??= client.coordinator(address)
      const target = current
      try {
        const leftMs = Math.max(1, Math.ceil(endMs - clock.monotonicMs()))
        return await awaitResponse(timers, leftMs, request(target), () => {})
      } catch (error) {
        if (current === target) current = undefined
        target.close()
        // A cached client may refer to a broker that has since stopped.
        const isStale = hasCoordinatorMoved(error) || (isCached && !isWrite)
        if (!isStale || clock.monotonicMs() + retryDelayMs >= endMs)
          throw groupError(error, address, isWrite)
      }
      await sleep(timers, retryDelayMs)
    }
  }
  const call = <Reply>(request: (target: CoordinatorClient) => Promise<Reply>, isWrite = false) =>
    hold.during(callWithRetries(request, isWrite))

  function falseIfStale(error: unknown): false {
    if (isExpelled(error) || isRebalancing(error)) return false
    throw error
  }

  return {
    committed: (partitions) => call((target) => target.committed(partitions)),
    commit(generation, offsets) {
      const send = () =>
        call((target) => target.commit(generation, offsets).then(() => true, falseIfStale), true)
      // Commits run in sequence, even across generations. Each caller receives its own failure.
      const response = committing.then(send, send)
      committing = response
      return response
    },
    async members() {
      const all = await call((target) => target.members())
      const topics = all.map(({ memberMetadata }) => subscribedTopics(memberMetadata))
      return topics.filter(
        (subscribed) => subscribed.length === 0 || subscribed.includes(address.topic),
      ).length
    },
    hasMember: async (id) =>
      (await call((target) => target.members())).some(({ memberId }) => memberId === id),
    leave: async (memberId) =>
      void (await call((target) => target.leave(memberId).catch(falseIfStale))),
    close() {
      isClosed = true
      current?.close()
    },
  }
}
