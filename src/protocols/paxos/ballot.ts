/**
 * A ballot identifies one attempt to choose a value. Its round orders the attempts, and its node name makes it unique.
 *
 * Rounds are integers below 2^53.
 */

/** Names one member and its disk, 1 to 64 characters. A name whose disk is lost is never used again. */
export type NodeId = string

export interface Ballot {
  readonly round: number
  readonly node: NodeId
}

/** Below all real ballots. */
export const noBallot: Ballot = { round: 0, node: '' }

/** Compares by round and then by name. The result is negative if `left` is lower. */
export function compareBallots(one: Ballot, other: Ballot): number {
  if (one.round !== other.round) return one.round - other.round
  return one.node < other.node ? -1 : one.node > other.node ? 1 : 0
}

/** Whether two ballots are equal. */
export function sameBallot(one: Ballot, other: Ballot): boolean {
  return one.round === other.round && one.node === other.node
}

export function higherBallot(one: Ballot, other: Ballot): Ballot {
  return compareBallots(one, other) < 0 ? other : one
}
