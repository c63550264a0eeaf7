/**
 * A consistent cut as users see it, and its translation to and from the texts of the protocol.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireOneOf, shownType, shownValue } from '../../../core/options/arguments.ts'
import type { MisuseContext } from '../../../core/options/misuse.ts'
import type { GlobalSnapshot } from '../../../core/protocols/chandy-lamport/messages.ts'
import { localCharactersMax } from '../../../core/protocols/chandy-lamport/snapshot-machine.ts'
import { findJsonLoss } from '../../../core/values/json-loss.ts'
import { isNestingError, stringifyJson } from '../../../core/values/nesting.ts'
import { checkJson } from '../../../core/values/serializer.ts'

/** A consistent global state. `JSON.stringify` writes `states` as a list of pairs, which `restore` takes as well. */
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

export const encodeMessage = (node: MisuseContext, message: unknown): string =>
  toJson(node, 'message', message, messageCharactersMax)
export const encodeState = (node: MisuseContext, state: unknown): string =>
  toJson(node, 'state', state, localCharactersMax)

function toJson(
  node: MisuseContext,
  subject: string,
  value: unknown,
  charactersMax: number,
): string {
  let text: string | undefined
  try {
    // These would silently become `{}`.
    const isOpaque = value instanceof Promise || value instanceof Map || value instanceof Set
    text = isOpaque ? undefined : stringifyJson(subject, value)
  } catch (error) {
    if (isNestingError(error)) throw error
    // A cycle or a bigint: refused below.
  }
  if (text !== undefined && text.length <= charactersMax) {
    // A restore replaces the live state, so a loss there is more than a warning.
    const loss = subject === 'state' ? findJsonLoss(value, text) : undefined
    if (loss !== undefined) {
      throw new InvalidArgumentError(
        `state has ${loss.what} at ${loss.path || 'its root'}, which JSON turns into ${loss.becomes}; convert it in record and restore`,
      )
    }
    checkJson(node, `a ${subject} of a distributed snapshot`, value, text)
    return text
  }
  const problem = text === undefined ? `is ${shownType(value)}` : `has ${text.length} characters`
  throw new InvalidArgumentError(
    `${subject} ${problem}; expected JSON of at most ${charactersMax} characters`,
  )
}

export function toCut<State, Message>(snapshot: GlobalSnapshot): Cut<State, Message> {
  const locals = [...snapshot].sort(([a], [b]) => (a < b ? -1 : 1))
  const states = new Map<string, State>(
    locals.map(([member, { state }]) => [member, JSON.parse(state)]),
  )
  return {
    states: Object.defineProperty(states, 'toJSON', { value: () => [...states] }),
    inFlight: locals.flatMap(([to, { inFlight }]) =>
      inFlight.map(([from, text]) => ({ from, to, message: JSON.parse(text) })),
    ),
  }
}

/** @throws {InvalidArgumentError} it is no cut of these members. */
export function toGlobalSnapshot(
  node: MisuseContext,
  cut: Cut<unknown>,
  members: readonly string[],
): GlobalSnapshot {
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
    state: encodeState(node, states.get(member)),
    inFlight: inFlight
      .filter(({ to }) => to === member)
      .map(({ from, message }) => [from, encodeMessage(node, message)] as const),
  })
  return new Map(members.map((member) => [member, localOf(member)]))
}
