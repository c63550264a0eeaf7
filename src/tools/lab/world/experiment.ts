/**
 * The contract between the Lab and a protocol: how its members start, how their state looks, what must hold, and the
 * tour. All of it is plain data and functions, so an experiment runs in a test as it does in the page.
 */

import type { Machine } from '../../../core/protocols/machine.ts'
import type { Draws } from '../../../testing/simulator/seeded-random.ts'
import type { Fill, Hue, MemberStyle, MessageStyle, Note, Text } from './appearance.ts'
import { type Action, linkOf, type Scene } from './scene.ts'

/** On a stage of 440 × 380. */
export type Point = readonly [x: number, y: number]

export interface Experiment<View = unknown, Message = unknown, Disk = unknown> {
  /** Its name in URLs. */
  readonly id: string
  readonly name: Text
  readonly about: Text
  /** The folder of the production code that runs. */
  readonly source: string
  /** What the Lab adds to that code, and which settings it chooses. */
  readonly setup: Text
  /** The position of each member, whose name is one lower-case letter. */
  readonly places: Readonly<Record<string, Point>>
  /** Pairs that exchange messages, as `linkOf` names them. Default: all. */
  readonly links?: readonly string[]
  /** Members that do not run at first. */
  readonly absent?: readonly string[]
  /** Real time for each unit of virtual time, at first. It also sets the scale of the timeline. */
  readonly slowdown: 12 | 24 | 60
  readonly requests: readonly RequestKind[]
  readonly legend: readonly (readonly [sign: string, meaning: Text])[]
  readonly invariants: readonly Invariant<View>[]
  readonly tour: readonly [Step<View>, Step<View>, Step<View>]
  /** A run that breaks an invariant by a fault outside the protocol's model. Only `wipe` makes the Lab offer wiping. */
  readonly counterexample?: {
    readonly fault: 'wipe' | 'slow'
    readonly moves: readonly Move<View>[]
  }
  start(context: MemberContext<Disk>): Member<View, Message>
  style(view: View): MemberStyle
  shape(message: Message): MessageStyle
  headline(scene: Scene<View>): Text
  table(scene: Scene<View>): Table
  /** Dots on a circle around the members. */
  dial?(scene: Scene<View>): readonly DialMark[]
}

export interface MemberContext<Disk> {
  readonly id: string
  readonly nowMs: number
  /** 1 for the first start. */
  readonly incarnation: number
  readonly draws: Draws
  /** Survives a kill. */
  readonly disk: { saved?: Disk }
}

export interface Member<View, Message> extends Machine<Message, Note> {
  /** Its code uses promises: after each input the world waits until they have run. */
  readonly isAsync?: boolean
  /** Returns an immutable snapshot of the member's state. */
  view(): View
  request?(nowMs: number, verb: string, value: string): void
}

/** A request that the user can send to a member. */
export interface RequestKind {
  /** Lower-case letters; it appears in links. */
  readonly verb: string
  readonly label: Text
  /** Each such request gets the next value: A, B, C… */
  readonly hasValue?: boolean
  /** Default: all. */
  readonly members?: readonly string[]
}

export interface Chip {
  readonly label: string | Text
  readonly hue: Hue
  readonly fill: Fill
  readonly index?: string | number
}

export type Cell = string | Text | { readonly chips: readonly Chip[] }

export interface Table {
  readonly columns: readonly (string | Text)[]
  readonly rows: readonly (readonly [head: string | Text, ...cells: Cell[]])[]
  readonly caption: Text
}

export interface DialMark {
  /** 0 to 1, clockwise from the top. */
  readonly turn: number
  readonly hue: Hue
  readonly isMarked: boolean
}

export interface Invariant<View> {
  readonly name: Text
  /**
   * Called after every event.
   * @param memory private state that lasts for the whole run.
   */
  violation(scene: Scene<View>, memory: Map<string, string>): Text | undefined
}

export interface Step<View> {
  readonly title: Text
  readonly story: Text
  readonly goals: readonly Goal<View>[]
  /** Shown when all goals are met. The last step's lesson states the protocol's guarantee. */
  readonly lesson: Text
}

export interface Move<View> {
  /** The actions that reach the goal. Absent if waiting is enough. */
  help?(scene: Scene<View>): readonly Action[]
  isMet(scene: Scene<View>): boolean
}

export interface Goal<View> extends Move<View> {
  readonly text: Text
}

export function linksOf({
  links,
  places,
}: Pick<Experiment, 'links' | 'places'>): readonly string[] {
  const ids = Object.keys(places)
  return links ?? ids.flatMap((id, at) => ids.slice(at + 1).map((other) => linkOf(id, other)))
}
