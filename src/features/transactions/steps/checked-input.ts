/**
 * An input schema runs once, and its verdict is stored with the transaction. Running it before each call would give other
 * defaults each time, and a rule such as "in the future" would block the compensations later.
 */

import { canonicalJson } from '../../../core/values/canonical-json.ts'
import { lossless } from '../../../core/values/codecs/lossless.ts'
import { parseWith, type Schema } from '../../../core/values/schema.ts'

/** The stored result of the validation. */
export interface CheckedInput {
  /** What the schema returned, in the lossless encoding. Absent: it returned its input. */
  readonly output?: unknown
}

export interface InputCheck {
  readonly output: unknown
  /** `undefined`: the output is too large or holds an instance of a class, so each call runs the schema again. */
  readonly checked: CheckedInput | undefined
}

/** @throws {SchemaMismatchError} */
export async function checkInput(
  schema: Schema<unknown>,
  input: unknown,
  subject: string,
  outputLengthMax = 32_768,
): Promise<InputCheck> {
  const before = tryCanonicalJson(input) // first: a schema may change its argument
  const output = await parseWith(schema, input, subject)
  const after = tryCanonicalJson(output)
  if (after === undefined) return { output, checked: undefined }
  if (after === before) return { output, checked: {} }
  if (after.length > outputLengthMax) return { output, checked: undefined }
  return { output, checked: { output: JSON.parse(JSON.stringify(lossless.encode(output))) } }
}

/** What the schema returned, as a copy. */
export function checkedOutput(checked: CheckedInput, input: unknown): unknown {
  return 'output' in checked ? lossless.decode(JSON.parse(JSON.stringify(checked.output))) : input
}

function tryCanonicalJson(value: unknown): string | undefined {
  try {
    return canonicalJson('input', lossless.encode(value), Number.MAX_SAFE_INTEGER)
  } catch {
    return undefined // the caller runs the schema again instead
  }
}
