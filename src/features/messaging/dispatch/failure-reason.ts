/**
 * The reason that is stored with a dead letter.
 */

import { describeError, errorReport, errorText } from '../../../core/errors/describe-error.ts'
import { isRefusal } from '../../../core/errors/errors.ts'
import { shorten } from '../../../core/errors/shorten.ts'

const reasonMax = 4_000
const standardFields = new Set(['name', 'message', 'stack', 'code', 'outcome'])

/** Returns the message of a refusal. For any other error it includes the code, fields, stack and causes. */
export function formatReason(error: unknown): string {
  if (isRefusal(error)) return formatReasonWithoutStack(error)
  const { name, code, cause, errors } = describeError(error)
  const [head = '', ...rest] = errorReport(error).split('\n')
  const fields = name === undefined ? {} : primitiveFields(error as object)
  if (code !== undefined && !head.includes(code)) fields.code = code
  const hasFields = Object.keys(fields).length > 0
  const fieldLines = hasFields ? [`    ${describeError(fields).message}`] : []
  // The whole chain goes first, because encryption keeps only the start of a reason.
  const first = cause === undefined && errors === undefined ? head : errorText(error)
  return shorten([first, ...fieldLines, ...rest].join('\n'), reasonMax)
}

/** For an error about the message itself, such as a refusal, whose stack would not help. */
export function formatReasonWithoutStack({ message, cause }: Error): string {
  return shorten(
    cause === undefined ? message : `${message}\nCaused by: ${errorReport(cause)}`,
    reasonMax,
  )
}

/** Only primitive values, such as `status`: the objects on an error often hold a whole request. */
function primitiveFields(error: object): Record<string, unknown> {
  try {
    const properties = Object.entries(Object.getOwnPropertyDescriptors(error))
    const primitives = properties.filter(
      ([key, { value, enumerable }]) =>
        enumerable &&
        !standardFields.has(key) &&
        /^(string|number|boolean|bigint)$/.test(typeof value),
    )
    return Object.fromEntries(primitives.map(([key, { value }]) => [key, value]))
  } catch {
    return {} // a proxy that throws; the rest of the reason says what is known
  }
}
