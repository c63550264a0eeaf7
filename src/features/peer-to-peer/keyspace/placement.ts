/**
 * Replica placement decides which members hold a key. It depends only on the definition, so both sides of a partition count
 * the same replicas. The registry only supplies addresses.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireInteger, requireList, requireText } from '../../../core/options/arguments.ts'

export interface ReplicaPlacement {
  /** The `process` names of the 1 to 32 nodes that keep the data. Every other process can call them. */
  readonly members: readonly string[]
  /** The replication factor: 1 to 7, and at most the number of members. */
  readonly copies: number
}

/** @returns the members in order. @throws {InvalidArgumentError} */
export function validatePlacement(
  subject: string,
  options: Partial<ReplicaPlacement>,
): ReplicaPlacement {
  const { members, copies } = options as ReplicaPlacement
  requireList(`members of ${subject}`, members, 32)
  for (const [index, member] of members.entries()) {
    requireText(`a member of ${subject}`, member, 200)
    if (members.indexOf(member) === index) continue
    throw new InvalidArgumentError(
      `members of ${subject} has "${member}" twice; expected each once`,
    )
  }
  requireInteger(`copies of ${subject}`, copies, 1, Math.min(7, members.length))
  return { members: members.toSorted(), copies }
}

/**
 * Returns the members of each shard. There is one shard if all members hold all keys. Otherwise each member starts a shard,
 * which it shares with the members after it.
 */
export function assignShards({
  members,
  copies,
}: ReplicaPlacement): readonly (readonly string[])[] {
  if (copies === members.length) return [members]
  return members.map((_, first) => [...members, ...members].slice(first, first + copies))
}

/** The layout is stored and sent, so that processes with different definitions never count each other in a quorum. */
export const encodeLayout = ({ members, copies }: ReplicaPlacement): string =>
  `${copies} of ${JSON.stringify(members)}`
