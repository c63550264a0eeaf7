/**
 * Turns a stored error back into one that can be thrown. The workflow function gets such a copy on the first execution too, so
 * it cannot behave differently in a replay.
 */
import type { ErrorDescription } from '../../../../core/errors/describe-error.ts'
import { CancelledError, HoldfastError, Refusal } from '../../../../core/errors/errors.ts'
import { markCrossed } from '../../../../core/errors/inner-outcome.ts'
import type { JobError } from '../../core/types.ts'
import { parseCallKey } from './entries.ts'

const builtIn = new Map<string | undefined, ErrorConstructor>(
  [TypeError, RangeError, SyntaxError, ReferenceError, URIError].map((type) => [type.name, type]),
)

export function restoreError(stored: JobError): Error {
  const { message, code, outcome, details } = stored
  if ((outcome === 'unknown' && !stored.isLateRefusal) || code === undefined)
    return Object.assign(restorePlainError(stored), stored.fields)
  const options = details === undefined ? {} : { details: JSON.parse(JSON.stringify(details)) }
  const error =
    outcome !== 'invalid' && code.endsWith('refused')
      ? Object.assign(new Refusal(message, options), { outcome })
      : new HoldfastError(code, outcome, message, options)
  return markCrossed(withStoredFields(error, stored))
}

/** For a call that has ended as `cancelled`, which stores no error. */
export function cancelledError(key: string): Error {
  const { kind, name } = parseCallKey(key)
  const message = `${kind} "${name}" was cancelled`
  return kind === 'child'
    ? new HoldfastError('cancelled', 'unknown', message)
    : new CancelledError(message)
}

function restorePlainError(stored: ErrorDescription): Error {
  const { name, message, code, errors } = stored
  const error =
    errors === undefined
      ? new (builtIn.get(name) ?? Error)(message)
      : new AggregateError(errors.map(restorePlainError), message)
  return withStoredFields(code === undefined ? error : Object.assign(error, { code }), stored)
}

function withStoredFields(error: Error, stored: ErrorDescription): Error {
  const { name = 'Error', message, stack, cause } = stored
  const hidden = (value: unknown) => ({ value, writable: true, configurable: true })
  return Object.defineProperties(error, {
    name: hidden(name),
    stack: hidden(`${name}: ${message}${stack === undefined ? '' : `\n${stack}`}`),
    ...(cause === undefined ? {} : { cause: hidden(restorePlainError(cause)) }),
  })
}
