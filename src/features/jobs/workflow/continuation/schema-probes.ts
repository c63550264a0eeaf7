/**
 * A schema does not say what it does with a member. These functions find that out by parsing copies of an input in which that
 * member has other values.
 */
import { isSameValue } from '../../../../core/values/same-value.ts'

/** The schema's output for the member, if its input is `value`. `undefined` if the schema rejects that. */
export type ParseMember = (value: unknown) => Promise<unknown>

interface Member {
  readonly got: unknown
  readonly passed: unknown
  readonly parsed: unknown
}

function similarValues({ got, parsed }: Member): unknown[] {
  // A conversion that rounds can leave 0, 1 and -1 alone.
  if (typeof parsed === 'number')
    return [got, parsed - 2, parsed + 2, parsed / 2].filter((n) => n !== 0 && n !== 1 && n !== -1)
  const isSequence = typeof parsed === 'string' || Array.isArray(parsed)
  return isSequence ? [got, parsed.slice(1), parsed.slice(0, -1)] : [got]
}

/**
 * For an output that the schema leaves alone. Trimming, clamping and sorting leave other values alone too, unlike a conversion or a
 * constant.
 */
export async function normalizes(member: Member, parse: ParseMember): Promise<boolean> {
  const { passed, parsed } = member
  const isText = typeof passed === 'string' && typeof parsed === 'string'
  if (isText && passed.trim().toLowerCase() === parsed.toLowerCase()) return true
  for (const value of similarValues(member)) {
    if (value === undefined || isSameValue(value, parsed)) continue
    if (isSameValue(await parse(value), value)) return true
  }
  return false
}

/** Whether a transform adds the member, whatever the input has there. */
export async function ignores({ parsed }: Member, parse: ParseMember): Promise<boolean> {
  return isSameValue(await parse(null), parsed) && isSameValue(await parse(new Map()), parsed)
}
