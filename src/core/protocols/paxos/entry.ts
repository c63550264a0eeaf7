/**
 * What the slots of a Paxos log hold.
 */

import type { Ballot, NodeId } from './ballot.ts'
import type { Quorums } from './quorum.ts'

/** Who decides a slot. */
export interface Configuration {
  readonly members: readonly NodeId[]
  readonly quorums: Quorums
  /** Where each member is reached, opaque to the protocol. */
  readonly addresses: Readonly<Record<NodeId, string>>
  /** Names that were members once and may never be again; the last 200. */
  readonly retired: readonly NodeId[]
}

export interface PlacedConfiguration {
  /** The first slot it decides. */
  readonly from: number
  readonly configuration: Configuration
}

export type Value =
  /** A no-op that fills a gap, so that later slots can be applied. */
  | { readonly kind: 'nothing' }
  | { readonly kind: 'command'; readonly data: Uint8Array }
  | { readonly kind: 'configuration'; readonly configuration: Configuration }

/** What a member holds for a slot: accepted in `ballot`; of a chosen slot, the chosen value. */
export interface Entry {
  readonly ballot: Ballot
  readonly value: Value
}

export interface PlacedEntry extends Entry {
  readonly slot: number
}
