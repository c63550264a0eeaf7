/**
 * The outcome of an error of DuckDB. Its client gives only a message, which begins with the type: `Binder Error: …`. A statement
 * runs in a transaction of its own, so a failure rolls back changes to tables, but not files that it has written.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  CancelledError,
  InvalidArgumentError,
  isHoldfastError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import { classifyEffects, firstKeyword } from '../sql/effects.ts'

/** `finished`: the statement has run, and its rows are being read. */
export type Phase = 'preparing' | 'running' | 'finished'

const transactional = new Set('insert update delete merge create drop alter truncate'.split(' '))
/** After these DuckDB itself may not know what was committed. */
const severe = /^(FATAL|INTERNAL|IO|HTTP|Network|Connection)$/i
const transient = /^(Out of Memory|Transaction(Context)?|FATAL|INTERNAL|Network|Connection)$/i
const transientIo = /HTTP (408|429|5\d\d)|connection|timed? ?out|no space|could not set lock/i

export function translateDuckdbError(cause: unknown, sql: string, phase: Phase): Error {
  const text = errorMessage(cause)
  const [, type = ''] = /^([A-Za-z ]+) Error: /.exec(text) ?? []
  const message = isHoldfastError(cause) ? text : `DuckDB: ${text}`
  if (phase !== 'preparing' && classifyEffects(sql) !== 'none') {
    const isRolledBack = type !== '' && !severe.test(type) && transactional.has(firstKeyword(sql))
    if (phase === 'finished' || !isRolledBack) return new OutcomeUnknownError(message, { cause })
  }
  if (isHoldfastError(cause)) return cause
  if (type === 'INTERRUPT') return new CancelledError('the statement was interrupted', { cause })
  if (transient.test(type) || (/^(IO|HTTP)$/.test(type) && transientIo.test(text)))
    return new UnavailableError(message, { cause })
  return new InvalidArgumentError(message, { cause })
}
