/**
 * Anti-entropy with all other members, and what follows from it: quorums, causal stability, and the recovery of a member
 * that has lost its disk.
 *
 * Recovery waits for all others, not for a majority: a write that the lost disk confirmed may so far be only on the
 * member that is still counting its confirmations.
 */
import type { Context } from './context.ts'
import { createExchange, type Rounds } from './exchange.ts'
import type { Sync, SyncReply } from './types.ts'
import { covers, meet, type Vector } from './vector.ts'

export interface AntiEntropy {
  /**
   * Requests a round with every peer.
   * @returns A mark that separates these rounds from earlier ones.
   */
  begin(): number
  /** The number of ready replicas, including this one, whose state after the mark has been merged here. */
  mergedSince(mark: number): number
  /** The number of replicas, including this one, that have reached the position. */
  holders(position: Vector): number
  stable(): Vector
  awaited(): readonly string[]
  unfilled(): readonly string[]
  recoveryPages(): number
  receive(from: string, message: Sync | SyncReply): void
  drive(): void
  dueMs(): number
}

export function antiEntropy(context: Context): AntiEntropy {
  const { replica, settings, member } = context
  let round = 0
  let recoveryMark = 0
  const rounds: Rounds = {
    next: () => ++round,
    rolledBack() {
      if (!replica.header().isReady) return
      replica.beginRecovery()
      recoveryMark = begin()
    },
  }
  const others = member < 0 ? [] : settings.members.filter((name) => name !== settings.self)
  const exchanges = others.map((peer) => createExchange(context, peer, rounds))

  function begin(): number {
    for (const exchange of exchanges) exchange.wanted ||= 1
    return round
  }

  function awaited(): readonly string[] {
    if (replica.header().isReady) return []
    return exchanges.filter(({ answered }) => answered <= recoveryMark).map(({ peer }) => peer)
  }

  function recover(): void {
    if (member < 0 || replica.header().isReady || awaited().length > 0) return
    replica.endRecovery(context.wallMs())
    begin()
  }

  recover()
  return {
    begin,
    awaited,
    unfilled: () =>
      exchanges
        .filter(
          ({ filling }) =>
            filling && replica.size() > 0 && !covers(filling, replica.header().vector),
        )
        .map(({ peer }) => peer),
    recoveryPages: () => exchanges.reduce((sum, { firstPages }) => sum + firstPages, 0),
    mergedSince: (mark) =>
      exchanges.reduce((sum, { answeredReady }) => sum + Number(answeredReady > mark), 1),
    holders: (position) =>
      exchanges.reduce((sum, { held }) => sum + Number(covers(held, position)), 1),
    stable: () => exchanges.reduce((all, { held }) => meet(all, held), replica.header().vector),
    receive(from, message) {
      exchanges[others.indexOf(from)]?.receive(message)
      recover()
    },
    drive() {
      for (const exchange of exchanges) exchange.drive()
    },
    dueMs: () => exchanges.reduce((first, { dueMs }) => Math.min(first, dueMs), Infinity),
  }
}
