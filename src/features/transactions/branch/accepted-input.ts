/**
 * The second phase gets the input that the first phase accepted. Running the schema again would give other defaults, and a
 * deploy or a rule such as "in the future" could reject a request that must succeed.
 *
 * The marker keeps what the schema returned, or only a digest if that equals the input. The marker's `result` is
 * the handler's JSON, and this follows it as whitespace. That needs no column and no statement.
 */

import { deriveGid } from '../../../core/primitives/remote-branch/ids.ts'
import { storedCanonicalJson } from '../../../core/values/canonical-json.ts'
import { fromBlanks } from '../../../core/values/json/text.ts'
import { parseWith, type Schema } from '../../../core/values/schema.ts'
import { type CheckedInput, checkedOutput, checkInput } from '../steps/checked-input.ts'

export interface BranchInput {
  readonly isValid: boolean
  /** What the schema threw. */
  readonly mismatch: unknown
  /** For the marker of a first phase. Absent without a schema, or if its output cannot be stored. */
  readonly stored: string | undefined
  /** Throws if the schema has rejected it. Requests that run no handler, such as the cancel of a rejected try, still succeed. */
  read(): unknown
  /** Adopts what the first phase has stored. Markers of 0.5 have nothing. */
  restore(stored: string | undefined): void
}

const outputLengthMax = 16_384

const digestOf = (sent: unknown): string =>
  deriveGid(storedCanonicalJson('the input', sent)).slice(0, 12)

/** @param isStored whether a second phase can follow this request. */
export async function readInput(
  schema: Schema<unknown> | undefined,
  sent: unknown,
  subject: string,
  isStored: boolean,
): Promise<BranchInput> {
  let value: unknown
  let mismatch: unknown
  let stored: string | undefined
  try {
    if (schema === undefined || !isStored) value = await parseWith(schema, sent, subject)
    else {
      const { output, checked } = await checkInput(schema, sent, subject, outputLengthMax)
      value = output
      stored = checked && JSON.stringify('output' in checked ? checked : digestOf(sent))
    }
  } catch (error) {
    mismatch = error
  }
  return {
    stored,
    get isValid() {
      return mismatch === undefined
    },
    get mismatch() {
      return mismatch
    },
    read() {
      if (mismatch === undefined) return value
      throw mismatch
    },
    restore(text) {
      if (text === undefined) return
      const accepted: CheckedInput | string = JSON.parse(text)
      if (typeof accepted === 'string' && accepted !== digestOf(sent)) return
      value = typeof accepted === 'string' ? sent : checkedOutput(accepted, sent)
      mismatch = undefined
    },
  }
}

/** @param result that of a marker. */
export function fromSuffix(result: string): string | undefined {
  const suffix = result.slice(result.trimEnd().length)
  return suffix === '' ? undefined : fromBlanks(suffix)
}
