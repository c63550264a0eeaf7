/**
 * Requests to the broker that coordinates a group, each with a deadline. After a failure the next request gets a new
 * client, which looks the coordinator up again.
 */
import { ClosedError } from '../../../errors.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import { sleep } from '../../../runtime/sleep.ts'
import { processHold } from '../../shared/connection/process-hold.ts'
import { awaitResponse } from '../../shared/response-timeout.ts'
import { answerWithinMs } from '../client.ts'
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

const movedPauseMs = 200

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
  async function askUntilFound<Answer>(
    request: (own: CoordinatorClient) => Promise<Answer>,
    isWrite: boolean,
  ): Promise<Answer> {
    const endMs = clock.monotonicMs() + answerWithinMs
    for (;;) {
      if (isClosed) throw new ClosedError('the logs were closed')
      const isKept = current !== undefined
      current ??= client.coordinator(address)
      const own = current
      try {
        const leftMs = Math.max(1, Math.ceil(endMs - clock.monotonicMs()))
        return await awaitResponse(timers, leftMs, request(own), () => {})
      } catch (error) {
        if (current === own) current = undefined
        own.close()
        // A cached client may refer to a broker that has since stopped.
        const isStale = hasCoordinatorMoved(error) || (isKept && !isWrite)
        if (!isStale || clock.monotonicMs() + movedPauseMs >= endMs)
          throw groupError(error, address, isWrite)
      }
      await sleep(timers, movedPauseMs)
    }
  }
  const ask = <Answer>(request: (own: CoordinatorClient) => Promise<Answer>, isWrite = false) =>
    hold.during(askUntilFound(request, isWrite))

  function rejected(error: unknown): false {
    if (isExpelled(error) || isRebalancing(error)) return false
    throw error
  }

  return {
    committed: (partitions) => ask((own) => own.committed(partitions)),
    commit(generation, offsets) {
      const send = () =>
        ask((own) => own.commit(generation, offsets).then(() => true, rejected), true)
      // Commits run in sequence, even across generations. Each caller receives its own failure.
      const answer = committing.then(send, send)
      committing = answer
      return answer
    },
    async members() {
      const all = await ask((own) => own.members())
      const topics = all.map(({ memberMetadata }) => subscribedTopics(memberMetadata))
      return topics.filter((own) => own.length === 0 || own.includes(address.topic)).length
    },
    hasMember: async (id) =>
      (await ask((own) => own.members())).some(({ memberId }) => memberId === id),
    leave: async (memberId) => void (await ask((own) => own.leave(memberId).catch(rejected))),
    close() {
      isClosed = true
      current?.close()
    },
  }
}
