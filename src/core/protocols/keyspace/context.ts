/**
 * The context that the pieces of one keyspace machine share.
 */

import type { Replica } from './replica.ts'
import type { KeyspaceMessage, KeyspaceSettings } from './types.ts'
import type { Vector } from './vector.ts'

export interface Context {
  readonly settings: KeyspaceSettings
  /** The number of this member, or -1. */
  readonly member: number
  readonly replica: Replica
  /** The time of the present step. */
  nowMs: number
  wallMs(): number
  /** Never the same twice, also over restarts. */
  unique(): string
  /** `false` while the member leaves or its disk does not answer: a write that it began would end as `unknown`. */
  takesWrites(): boolean
  send(to: string, message: KeyspaceMessage): void
  /** Sends when the disk has `position`; without one, when it has all that the replica has now. */
  sendDurable(to: string, message: KeyspaceMessage, position?: Vector): void
}

export function leaderOf({ replica, settings }: Context): number {
  return replica.header().term % settings.members.length
}
