/** Failure detectors as pure machines: what SWIM and the phi accrual detector have in common. */
import type { Machine } from '../machine.ts'

export type MemberState = 'alive' | 'suspect' | 'dead' | 'left'

export interface MemberView {
  readonly process: string
  readonly incarnation: number
  readonly state: MemberState
  /** Opaque text. `null`: the process takes part in the protocol, but has announced nothing. */
  readonly metadata: string | null
}

export type DetectorEvent =
  | {
      readonly kind: 'changed'
      readonly member: MemberView
      readonly before: MemberView | undefined
    }
  /** Another process has answered with what it knows. */
  | { readonly kind: 'synchronized' }
  | { readonly kind: 'paused'; readonly forMs: number }
  /** A process at another address has the name of this one, and counts instead of it. */
  | { readonly kind: 'nameTaken'; readonly address: string }

export interface DetectorSettings {
  readonly process: string
  /** The protocol period, at least 10. */
  readonly everyMs: number
  /** The first incarnation number. If it is above that of the last start, a restart counts at once. Default 0. */
  readonly incarnation?: number
}

export interface FailureDetector<Message> extends Machine<Message, DetectorEvent> {
  /** Addresses at which others may be, without the own one. They replace the earlier seeds. */
  seeds(nowMs: number, addresses: readonly string[]): void
  announce(nowMs: number, metadata: string | null): void
  /** Tells others that this is no failure. After that the machine is silent. */
  leave(nowMs: number): void
  /** The own member comes first. */
  view(): { readonly members: readonly MemberView[] }
}

/** At this limit a new member replaces one that is gone. If none is gone, the new one is ignored. */
export const membersMax = 10_000
/** For this many periods a member that is gone is remembered, and a dead one is contacted. */
export const retainPeriods = 3_600

export function isPresent(state: MemberState | undefined): boolean {
  return state === 'alive' || state === 'suspect'
}
