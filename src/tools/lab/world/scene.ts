/**
 * A scene is the immutable state of a run at one moment. The page draws scenes, so a step back is a look-up.
 */
import type { MemberStyle, MessageStyle, Note, Text } from './appearance.ts'

/** A fault, a request, or `next` for the tour. The target is a member, or links with dots between them. */
export type Action = readonly [verb: string, target: string]

export interface TimedAction {
  readonly atMs: number
  readonly action: Action
}

export interface TimedNote extends Note {
  readonly atMs: number
  readonly who: string
  readonly isAction: boolean
}

export interface MemberState<View> {
  readonly id: string
  readonly status: 'running' | 'paused' | 'down'
  readonly isSlow: boolean
  /** If the member is down, this is its last view. */
  readonly view: View
  readonly style: MemberStyle
  /** In the world's time. */
  readonly wakeAtMs: number
}

export interface Progress {
  readonly step: number
  /** How many goals of the step are met. */
  readonly goal: number
  /** The time and the number of notes when the present goal was set. */
  readonly sinceMs: number
  readonly sinceNote: number
}

export interface Scene<View = unknown> {
  readonly atMs: number
  readonly members: readonly MemberState<View>[]
  readonly cuts: readonly string[]
  readonly notes: readonly TimedNote[]
  /** By invariant: its first violation. */
  readonly violations: readonly (Text | undefined)[]
  readonly progress: Progress
}

/** One message on the network. */
export interface Flight extends MessageStyle {
  readonly from: string
  readonly to: string
  readonly sentMs: number
  readonly dueMs: number
  /** Halfway at a cut link, or on arrival at a member that is down. */
  lostMs?: number
}

export const linkOf = (a: string, b: string): string => [a, b].sort().join('')

export function memberOf<View>(scene: Scene<View>, id: string): MemberState<View> {
  return scene.members.find((member) => member.id === id) as MemberState<View>
}

export const viewOf = <View>(scene: Scene<View>, id: string): View => memberOf(scene, id).view

export function alive<View>(scene: Scene<View>): readonly MemberState<View>[] {
  return scene.members.filter(({ status }) => status !== 'down')
}

/** Counts the running members that this one has a link to, including itself. */
export function countReachable({ members, cuts }: Scene, id: string): number {
  return members.filter((peer) => peer.status === 'running' && !cuts.includes(linkOf(id, peer.id)))
    .length
}

/** Counts the items at or before `atMs` in a list that is sorted by time. */
export function countUntil<Item>(
  items: readonly Item[],
  atMs: number,
  timeOf: (item: Item) => number,
): number {
  let low = 0
  let high = items.length
  while (low < high) {
    const middle = (low + high) >> 1
    if (timeOf(items[middle] as Item) <= atMs) low = middle + 1
    else high = middle
  }
  return low
}
