/**
 * A consistent cut as users see it, and its translation to and from the texts of the protocol.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireOneOf, shownType, shownValue } from '../../../core/options/arguments.ts'
import type { GlobalSnapshot } from '../../../core/protocols/chandy-lamport/messages.ts'
import { localCharactersMax } from '../../../core/protocols/chandy-lamport/snapshot-machine.ts'
import { jsonForOthers } from '../../../core/values/json/encode.ts'
import { parseValue, stringifyValue } from '../../../core/values/json/text.ts'

/** A consistent global state. `JSON.stringify` writes `states` as a list of pairs, which `restore` takes as well, and throws if JSON would empty a part. */
export interface Cut<State, Message = unknown> {
  /** The state of each member, by process name. */
  readonly states: ReadonlyMap<string, State>
  /**
   * Messages sent before the sender's state was recorded and received after the receiver's, in the order of each
   * channel.
   */
  readonly inFlight: readonly {
    readonly from: string
    readonly to: string
    readonly message: Message
  }[]
}

const messageCharactersMax = 65_536

export const encodeMessage = (message: unknown): string =>
  toText('message', message, messageCharactersMax)
export const encodeState = (state: unknown): string => toText('state', state, localCharactersMax)

function toText(subject: string, value: unknown, charactersMax: number): string {
  const text = stringifyValue(subject, value)
  if (text !== undefined && text.length <= charactersMax) return text
  const problem = text === undefined ? `is ${shownType(value)}` : `has ${text.length} characters`
  throw new InvalidArgumentError(
    `${subject} ${problem}; expected JSON of at most ${charactersMax} characters`,
  )
}

export function toCut<State, Message>(snapshot: GlobalSnapshot): Cut<State, Message> {
  const locals = [...snapshot].sort(([a], [b]) => (a < b ? -1 : 1))
  const states = new Map<string, State>(
    locals.map(([member, { state }]) => [member, parseValue(state) as State]),
  )
  const toJSON = (): unknown => JSON.parse(jsonForOthers('the cut', [...states]) as string)
  return {
    states: Object.defineProperty(states, 'toJSON', { value: toJSON }),
    inFlight: locals.flatMap(([to, { inFlight }]) =>
      inFlight.map(([from, text]) => ({ from, to, message: parseValue(text) as Message })),
    ),
  }
}

/** @throws {InvalidArgumentError} it is no cut of these members. */
export function toGlobalSnapshot(cut: Cut<unknown>, members: readonly string[]): GlobalSnapshot {
  const rawStates: unknown = cut?.states
  const states =
    Array.isArray(rawStates) && rawStates.every(Array.isArray)
      ? new Map(rawStates as [string, unknown][])
      : rawStates
  if (!(states instanceof Map) || !Array.isArray(cut.inFlight)) {
    throw new InvalidArgumentError(
      `cut is ${shownValue(cut)}; expected { states: Map, inFlight: [] }, as take() gives`,
    )
  }
  const { inFlight } = cut
  if (states.size !== members.length || !members.every((member) => states.has(member))) {
    throw new InvalidArgumentError(
      `cut has the states of ${shownValue([...states.keys()].join())}; expected those of ${members.join()}`,
    )
  }
  for (const sent of inFlight) {
    requireOneOf('from of a message in the cut', sent?.from, members)
    requireOneOf('to of a message in the cut', sent.to, members)
  }
  const localOf = (member: string) => ({
    state: encodeState(states.get(member)),
    inFlight: inFlight
      .filter(({ to }) => to === member)
      .map(({ from, message }) => [from, encodeMessage(message)] as const),
  })
  return new Map(members.map((member) => [member, localOf(member)]))
}
