/**
 * Goals and predicates that the tours share.
 */

import type { Text } from './appearance.ts'
import type { Goal, Move } from './experiment.ts'
import { type Action, linkOf, memberOf, type Scene, type TimedNote } from './scene.ts'

/** Was there such a note since the present goal was set? */
export function happened({ notes, progress }: Scene, kind: string, who?: string): boolean {
  return notes
    .slice(progress.sinceNote)
    .some((note) => note.kind === kind && (who ?? note.who) === note.who)
}

export function lastNote({ notes }: Scene, kind: string): TimedNote | undefined {
  return notes.findLast((note) => note.kind === kind)
}

export const isBroken = ({ violations }: Scene): boolean => violations.some(Boolean)

/** All links from one group of letters to the other. */
export function linksBetween(lefts: Iterable<string>, rights: Iterable<string>): string[] {
  return [...lefts].flatMap((left) => [...rights].map((right) => linkOf(left, right)))
}

export const joinAll = ({ cuts }: Scene): readonly Action[] => [['join', cuts.join('.')]]

export function kill(id: string, text: Text = [`Kill ${id}`, `终止 ${id}`]): Goal<unknown> {
  return {
    text,
    help: () => [['kill', id]],
    isMet: (scene) => memberOf(scene, id).status === 'down',
  }
}

export function restart(id: string): Goal<unknown> {
  return {
    text: [`Start ${id} again`, `重新启动 ${id}`],
    help: () => [['start', id]],
    isMet: (scene) => memberOf(scene, id).status === 'running',
  }
}

export function cut(
  links: readonly string[],
  text: Text = ['Cut the links', '切断连接'],
): Goal<unknown> {
  return {
    text,
    help: () => [['cut', links.join('.')]],
    isMet: ({ cuts }) => links.every((link) => cuts.includes(link)),
  }
}

/** A goal that is met when the action's target emits a note of this kind. */
export function request(action: Action, noteKind: string, text: Text): Goal<unknown> {
  return { text, help: () => [action], isMet: (scene) => happened(scene, noteKind, action[1]) }
}

/** The member comes back under its old name with an empty disk. */
export function wipe(id: string): Move<unknown> {
  return { help: () => ['kill', 'wipe', 'start'].map((verb) => [verb, id]), isMet: () => true }
}

/** The value that an invariant saw first under this key. */
export function firstSeen(
  memory: Map<string, string>,
  key: string | number,
  value: string,
): string {
  const first = memory.get(String(key)) ?? value
  memory.set(String(key), first)
  return first
}
