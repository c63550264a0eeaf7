/**
 * Follows the table of transitions in the user's transaction, which has locked the marker.
 */

import { isRefusal, type Refusal, refuse } from '../../../core/errors/errors.ts'
import { checkResponse } from '../../../core/errors/http-response.ts'
import {
  markAsParticipants,
  throwIfRefusal,
  withUnknownOutcome,
} from '../../../core/errors/inner-outcome.ts'
import { refusalLengthMax, shorten } from '../../../core/errors/shorten.ts'
import { parseValue } from '../../../core/values/json/text.ts'
import type { Marker } from './marker-table.ts'
import type { Steps } from './savepoints.ts'
import { type Operation, outOfOrderError, transitionOf } from './transitions.ts'

export type Work = (result?: unknown) => unknown

export interface MarkerOps {
  /** Called when the work of an `apply` has taken effect. */
  onApplied(): unknown
  /** Called in place of the work of an `apply` that has taken effect before. */
  onRepeat(): unknown
  readonly ifNotApplied: (() => unknown) | undefined
  /** Runs the call in a savepoint. */
  guarded(call: () => unknown): unknown
  change(marker: Marker): unknown
  textOf(result: unknown): string
  refused(refusal: Refusal): void
}

/** Precedes the reason of a refusal whose outcome is unknown. JSON ignores it. */
const unknownOutcomePrefix = ' '

/** A program may pass a function whose parameter has a default, which must still apply. */
const withResult = (work: Work, result: string) => () =>
  work.length === 0 ? work() : work(parseValue(result))

export function* runLockedTransition(
  operation: Operation,
  id: string,
  before: Marker,
  work: Work,
  markers: MarkerOps,
): Steps {
  const { guarded, change, textOf, refused, onApplied, onRepeat, ifNotApplied } = markers
  const transition = transitionOf(operation, before.state, { releases: ifNotApplied !== undefined })
  if (transition.action === 'reject') throw outOfOrderError(id, operation, before.state)
  if (transition.action === 'replay')
    return operation === 'apply' ? yield* replayResult(id, before, onRepeat) : undefined
  const { to } = transition
  if (transition.action === 'work' && transition.ifRefused !== undefined) {
    const result = checkResponse(yield guarded(work))
    if (isRefusal(result)) {
      const reason = textOf(shorten(result.message, refusalLengthMax))
      const prefix = result.outcome === 'unknown' ? unknownOutcomePrefix : ''
      yield change({ state: transition.ifRefused, result: prefix + reason })
      refused(result)
      return result
    }
    const text = textOf(result)
    yield change({ state: to, result: text })
    yield onApplied()
    return result === undefined ? result : parseValue(text)
  }
  const call = transition.action === 'work' ? withResult(work, before.result) : ifNotApplied
  if (call) throwIfRefusal(checkResponse(yield guarded(call)))
  // A repeated `apply` still needs the result after a confirm.
  yield change({ state: to, result: to === 'confirmed' ? before.result : 'null' })
  return undefined
}

function* replayResult(
  id: string,
  { state, result }: Marker,
  onRepeat: MarkerOps['onRepeat'],
): Steps {
  if (state === 'undone') throw markAsParticipants(refuse(`"${id}" was undone before it came`))
  const value = parseValue(String(result))
  if (state === 'refused') {
    const refusal = markAsParticipants(refuse(String(value ?? `"${id}" was refused`)))
    return String(result).startsWith(unknownOutcomePrefix) ? withUnknownOutcome(refusal) : refusal
  }
  yield onRepeat()
  return value
}
