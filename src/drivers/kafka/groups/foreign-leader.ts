/**
 * The default assignor of KafkaJS deals the leader's topics to all members, whatever they subscribe to. Partitions that come
 * here in that way would have no reader. So the member leaves, and joins again when that leader has gone.
 */
import { UnavailableError } from '../../../core/errors/errors.ts'
import { untilAborted } from '../../../core/runtime/lifecycle/until-aborted.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import type { Assignment, GroupAddress } from './group-client.ts'
import type { MemberContext } from './start-offsets.ts'

const leaderCheckMs = 1_000

export function misassignmentError(
  { groupId, topic }: GroupAddress,
  assignment: Assignment,
): Error {
  const others = assignment.otherTopics.map((name) => `"${name}"`).join(', ')
  return new UnavailableError(
    `the leader of the Kafka group "${groupId}" assigned partitions of ${others} to a member that reads only "${topic}"; this member stays out of the group until that leader (${assignment.leaderId}) has stopped`,
  )
}

/** Resolves when the leader is no longer a member. @throws the signal's reason, or the failure of a request. */
export async function waitForLeaderToLeave(
  { coordinator, context, address, join }: MemberContext,
  assignment: Assignment,
  signal: AbortSignal,
): Promise<void> {
  while (await untilAborted(coordinator.hasMember(assignment.leaderId), signal)) {
    join.outage?.failed(misassignmentError(address, assignment))
    await sleep(context.runtime.timers, leaderCheckMs, { signal, background: true })
  }
}
