/**
 * The messages of Raft. Each carries the sender's term. A later term makes the receiver a follower, and a message of an
 * earlier term is rejected.
 */
import type { Entry, MemberId } from './log/entry.ts'

interface Envelope {
  readonly from: MemberId
  readonly to: MemberId
  readonly term: number
}

export type Message = Envelope & MessageBody

export type MessageBody =
  /** For a pre-vote, `term` is the proposed term, and no member's term changes. */
  | {
      readonly kind: 'vote'
      readonly pre: boolean
      readonly lastIndex: number
      readonly lastTerm: number
      /** Set during a leadership transfer, which overrides leader stickiness. */
      readonly transfer: boolean
    }
  | { readonly kind: 'vote-reply'; readonly pre: boolean; readonly granted: boolean }
  | {
      readonly kind: 'append'
      readonly prevIndex: number
      readonly prevTerm: number
      readonly entries: readonly Entry[]
      readonly commit: number
      /** The leader's round of confirmations; the reply repeats it. */
      readonly round: number
    }
  | {
      readonly kind: 'append-reply'
      /** `true`: the follower's log agrees with the leader's up to `index`. */
      readonly accepted: boolean
      /** If refused, the `prevIndex` that did not fit. */
      readonly index: number
      /** If refused: the last place where the logs may agree, so that a leader goes back by terms. */
      readonly hintIndex: number
      readonly hintTerm: number
      readonly round: number
    }
  /** `commit` is at most what the follower is known to hold. */
  | { readonly kind: 'heartbeat'; readonly commit: number; readonly round: number }
  | { readonly kind: 'heartbeat-reply'; readonly round: number }
  | { readonly kind: 'timeout-now' }
  | { readonly kind: 'forward'; readonly id: string; readonly commands: readonly Uint8Array[] }
  | { readonly kind: 'forward-accepted'; readonly id: string; readonly index: number }
  | { readonly kind: 'forward-refused'; readonly id: string; readonly reason: string }
  | { readonly kind: 'read'; readonly id: string; readonly by: 'quorum' | 'lease' }
  | { readonly kind: 'read-reply'; readonly id: string; readonly index: number }
  | { readonly kind: 'read-refused'; readonly id: string; readonly reason: string }
