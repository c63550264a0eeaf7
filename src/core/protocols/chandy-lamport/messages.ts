/**
 * The messages and events of Chandy–Lamport snapshots. States and the application's messages are opaque texts.
 */
import type { Segment } from './fifo-channel.ts'

/** One member's part of a cut: its state, and what was under way to it, in order of arrival. */
export interface LocalSnapshot {
  readonly state: string
  readonly inFlight: readonly (readonly [from: string, text: string])[]
}

export type GlobalSnapshot = ReadonlyMap<string, LocalSnapshot>

export interface Marker {
  readonly kind: 'marker'
  readonly initiator: string
  readonly number: number
}

export interface Report {
  readonly kind: 'report'
  readonly number: number
  readonly local: LocalSnapshot
  /** The incarnations of all members, as the sender's channels know them. */
  readonly incarnations: string
}

export type Item = Marker | { readonly kind: 'message'; readonly text: string } | Report

/** Every restore begins an epoch, with new channels. */
export type Epoch = readonly [count: number, incarnation: string]

export const compareEpochs = (left: Epoch, right: Epoch): number =>
  left[0] - right[0] || Number(left[1] > right[1]) - Number(left[1] < right[1])

export type SnapshotMessage = { readonly epoch: Epoch } & (
  | { readonly kind: 'segment'; readonly segment: Segment<Item> }
  | { readonly kind: 'restore'; readonly local: LocalSnapshot }
  | { readonly kind: 'restored' }
)

export type SnapshotEvent =
  /** The request of this number is done: the cut was taken, or put back. */
  | { readonly kind: 'done'; readonly number: number; readonly cut: GlobalSnapshot }
  | { readonly kind: 'broken'; readonly member: string }

/** Called in the middle of a step, so that nothing comes between a state and its markers. None may throw. */
export interface Application {
  /** @returns `undefined` if it cannot: that snapshot never completes. */
  record(): string | undefined
  /** May send. */
  receive(text: string, from: string): void
  /** @returns `false` if it cannot. Must not send. */
  restore(state: string): boolean
}
