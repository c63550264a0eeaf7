/**
 * What `send` and `sendAll` of a queue or topic throw, so that the caller knows which messages to send again.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { OutcomeUnknownError, outcomeOf } from '../../../core/errors/errors.ts'

export interface Destination {
  readonly kind: 'queue' | 'topic'
  readonly name: string
}

/** An unknown outcome gets the message's id, with which the caller can safely send it again. */
export function sendError(destination: Destination, id: string, error: unknown): unknown {
  if (outcomeOf(error) !== 'unknown') return error
  return incompleteError(destination, [id], [0], mayBeMissing, error)
}

/**
 * Waits for every message of a batch.
 * @param ids of the messages, in the order of `attempts`.
 * @throws the first error if no message was stored.
 * @throws {OutcomeUnknownError} only some were stored, or some may have been.
 */
export async function requireAllStored(
  destination: Destination,
  ids: readonly string[],
  attempts: readonly Promise<unknown>[],
): Promise<void> {
  const indexes: number[] = []
  const errors: unknown[] = []
  for (const [index, result] of (await Promise.allSettled(attempts)).entries()) {
    if (result.status === 'fulfilled') continue
    indexes.push(index)
    errors.push(result.reason)
  }
  if (errors.length === 0) return
  const isDefinite = errors.every((error) => outcomeOf(error) !== 'unknown')
  if (isDefinite && errors.length === ids.length) throw errors[0]
  const failedIds = indexes.map((index) => ids[index] ?? '')
  const outcome = isDefinite ? areMissing : mayBeMissing
  throw incompleteError(destination, failedIds, indexes, outcome, errors[0])
}

const areMissing = 'were not stored, and the others were; details.indexes lists them'
const mayBeMissing = 'may not have been stored; send again with the same id'

function incompleteError(
  { kind, name }: Destination,
  ids: readonly string[],
  indexes: readonly number[],
  outcome: string,
  cause: unknown,
): OutcomeUnknownError {
  return new OutcomeUnknownError(
    `${ids.length} of the messages for ${kind} "${name}" ${outcome}: ${errorMessage(cause)}`,
    { cause, details: { [kind]: name, ids, indexes } },
  )
}
