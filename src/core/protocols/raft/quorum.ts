/**
 * Majority quorums, including the joint quorum of old and new voters during a membership change.
 */
import type { Configuration, MemberId } from './log/entry.ts'

/**
 * The largest value that a majority of each half has reached, by what `reached` says of each voter.
 * Without voters nothing is reached: `-Infinity`.
 */
export function quorumValue(
  configuration: Configuration,
  reached: (member: MemberId) => number,
): number {
  const incoming = majorityValue(configuration.voters, reached)
  if (configuration.outgoing.length === 0) return incoming
  return Math.min(incoming, majorityValue(configuration.outgoing, reached))
}

/** Whether a majority of each voter set agrees. */
export function isQuorum(
  configuration: Configuration,
  agrees: (member: MemberId) => boolean,
): boolean {
  return quorumValue(configuration, (member) => (agrees(member) ? 1 : 0)) === 1
}

function majorityValue(voters: readonly MemberId[], reached: (member: MemberId) => number): number {
  // A single voter needs no sorting.
  const [first, second] = voters
  if (first === undefined) return -Infinity
  if (second === undefined) return reached(first)
  const values = voters.map(reached).sort((left, right) => right - left)
  return values[voters.length >> 1] ?? -Infinity
}

export function isVoter(configuration: Configuration, member: MemberId): boolean {
  return configuration.voters.includes(member) || configuration.outgoing.includes(member)
}

export function isMember(configuration: Configuration, member: MemberId): boolean {
  return isVoter(configuration, member) || configuration.learners.includes(member)
}

/** Voters of both halves and learners, each once. */
export function membersOf(configuration: Configuration): readonly MemberId[] {
  const { voters, outgoing, learners } = configuration
  return outgoing.length === 0 && learners.length === 0
    ? voters
    : [...new Set([...voters, ...outgoing, ...learners])]
}
