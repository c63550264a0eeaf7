/**
 * The reason that is stored with a dead letter.
 */
import { describeError, errorReport, errorText } from '../../errors/describe-error.ts'
import { isRefusal } from '../../errors.ts'

const reasonMax = 4_000
const ownFields = new Set(['name', 'message', 'stack', 'code', 'outcome'])

/** Returns the message of a refusal. For any other error it includes the code, fields, stack and causes. */
export function reasonOf(error: unknown): string {
  if (isRefusal(error)) return verdictOf(error)
  const { name, code, cause, errors } = describeError(error)
  const [head = '', ...rest] = errorReport(error).split('\n')
  const fields = name === undefined ? {} : fieldsOf(error as object)
  if (code !== undefined && !head.includes(code)) fields.code = code
  const hasFields = Object.keys(fields).length > 0
  const shown = hasFields ? [`    ${describeError(fields).message}`] : []
  // The whole chain goes first, because encryption keeps only the start of a reason.
  const first = cause === undefined && errors === undefined ? head : errorText(error)
  return storable([first, ...shown, ...rest].join('\n'))
}

/** For an error about the message itself, such as a refusal, whose stack would not help. */
export function verdictOf({ message, cause }: Error): string {
  return storable(cause === undefined ? message : `${message}\nCaused by: ${errorReport(cause)}`)
}

/** Only primitive values, such as `status`: the objects on an error often hold a whole request. */
function fieldsOf(error: object): Record<string, unknown> {
  try {
    const properties = Object.entries(Object.getOwnPropertyDescriptors(error))
    const kept = properties.filter(
      ([key, { value, enumerable }]) =>
        enumerable && !ownFields.has(key) && /^(string|number|boolean|bigint)$/.test(typeof value),
    )
    return Object.fromEntries(kept.map(([key, { value }]) => [key, value]))
  } catch {
    return {} // a proxy that throws; the rest of the reason says what is known
  }
}

/** Stores accept neither NUL nor an unpaired surrogate. */
function storable(text: string): string {
  return text.slice(0, reasonMax).replaceAll('\0', '').toWellFormed()
}
