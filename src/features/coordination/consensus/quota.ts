/**
 * The quota of a state machine. The proposer checks it, so members with different quotas, or with none, apply the same log
 * alike. Only the caller can know that a command does not grow the state.
 */
import { LimitExceededError } from '../../../core/errors/errors.ts'
import type { GroupCalls } from './group.ts'
import type { Definition, Replica } from './member/replica.ts'
import { snapshotBytesMax } from './protocol.ts'

export interface StateQuota {
  /** Whether the local replica, which may be stale, is above the quota. */
  mayBeExceeded(): boolean
  /** @param id a known one passes, because it only gets its first result. @throws {LimitExceededError} */
  require(id: string | undefined, signal: AbortSignal | undefined): Promise<void>
}

/** A snapshot is one string, and the longest has twice as many characters. */
const largestDefaultBytes = 256 * 2 ** 20

export function stateQuota(
  { subject, protocol }: Definition,
  group: Pick<GroupCalls, 'read' | 'replica' | 'heapBytes'>,
  wanted: number | undefined,
): StateQuota {
  const storableBytes = Math.min(largestDefaultBytes, 0.75 * snapshotBytesMax[protocol.protocol])
  // A snapshot holds several copies of the state at once.
  const bytesMaxOf = (): number =>
    wanted ?? Math.min(storableBytes, Math.floor(group.heapBytes() / 10))
  const isExceeded = (replica: Replica): boolean =>
    replica.stateBytes > bytesMaxOf() && replica.measureState() > bytesMaxOf()

  return {
    mayBeExceeded: () => (group.replica()?.stateBytes ?? 0) > bytesMaxOf(),
    require: (id, signal) =>
      group.read('linearizable', signal, (replica) => {
        if ((id !== undefined && replica.hasRun(id)) || !isExceeded(replica)) return
        throw new LimitExceededError(
          `the state of ${subject} has ${replica.stateBytes} bytes, above its quota of ${bytesMaxOf()}. Shrink it by commands with { ignoreQuota: true }, or raise stateBytesMax`,
          { details: { reason: 'quota' } },
        )
      }),
  }
}
