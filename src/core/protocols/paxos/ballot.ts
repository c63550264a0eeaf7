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
export function compareBallots(left: Ballot, right: Ballot): number {
  if (left.round !== right.round) return left.round - right.round
  if (left.node === right.node) return 0
  return left.node < right.node ? -1 : 1
}

/** Whether two ballots are equal. */
export function sameBallot(left: Ballot, right: Ballot): boolean {
  return left.round === right.round && left.node === right.node
}

export function higherBallot(left: Ballot, right: Ballot): Ballot {
  return compareBallots(left, right) < 0 ? right : left
}
