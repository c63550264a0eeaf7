/**
 * Decides which members of the input of `continueAsNew` still need the schema. The function usually passes the schema's output, but
 * it may pass raw input, and runs that release 0.4 executed must. `next-input.ts` explains the values that are compared.
 *
 * Suppose that the schema turns `{ euros: 2, name: ' Ada ' }` into `{ euros: 200, name: 'Ada' }`. Each place at which it would change
 * the passed value is a `Change`, and is judged by itself:
 *
 * | the function passes | the next pass gets |
 * | --- | --- |
 * | `euros: 200`, as it got it | that value, which is parsed already |
 * | `name: ' Bob '`, which the schema only normalizes | the schema's output, since normalizing twice does no harm |
 * | nothing where the schema has a default, or a value of the raw type | the schema's output |
 * | `euros: 3`, which may be raw or parsed | what the run's rules say. The current rules park the run. |
 */
import { isSameValue } from '../../../../core/values/same-value.ts'
import type { InputFacts, InputVerdict, RunRules } from '../rule-types.ts'
import { ignores, normalizes, type ParseMember } from './schema-probes.ts'

type Members = Record<string, unknown>

export interface Comparison {
  /** The input of the current pass. */
  readonly got: unknown
  readonly passed: unknown
  /** The schema's output for `passed`, and for that output in turn. */
  readonly parsed: unknown
  readonly parsedTwice: unknown
  /** The schema's output for `got`. */
  readonly gotParsed: unknown
  /** What the schema of the current pass makes of `passed`. It is `parsed`, unless the run moves to another version. */
  readonly parsedBefore: unknown
}

/** A place at which the schema would change the value. */
interface Change extends Comparison {
  /** What the function got at this place, in any element of the enclosing arrays. */
  readonly known: Known | undefined
  readonly keys: readonly string[]
  /** The same for all elements of an array. */
  readonly path: string
}

interface Known {
  readonly types: Set<string>
  readonly values: Set<unknown>
}

export const typeOf = (value: unknown): string => Object.prototype.toString.call(value)
export const isRecord = (value: unknown): value is Members => typeOf(value) === '[object Object]'
export const memberOf = (value: unknown, key: string): unknown =>
  Object.hasOwn(Object(value), key) ? (value as Members)[key] : undefined

const pathTo = (path: string, parent: unknown, key: string): string =>
  Array.isArray(parent) ? `${path}[]` : `${path}.${key}`

/**
 * Collects the types and values that the function got at each path. The function may have reordered an array, so all its
 * elements share a path.
 */
function indexByPath(got: unknown): Map<string, Known> {
  const index = new Map<string, Known>()
  const parents = new Set<unknown>()
  const visit = (value: unknown, path: string): void => {
    const known = index.get(path) ?? { types: new Set(), values: new Set() }
    index.set(path, known)
    known.types.add(typeOf(value))
    known.values.add(value)
    if (parents.has(value) || !(isRecord(value) || Array.isArray(value))) return
    parents.add(value)
    for (const [key, member] of Object.entries(value)) visit(member, pathTo(path, value, key))
    parents.delete(value)
  }
  visit(got, '')
  return index
}

/** Identifies an element of an array by its texts, which a conversion of numbers or dates leaves alone. */
const labelOf = (element: unknown): unknown =>
  isRecord(element)
    ? Object.values(element)
        .filter((value) => typeof value === 'string')
        .sort()
        .join()
    : element

/** Whether each element of `parsed` comes from the same position in `passed`, as it does not after sorting or filtering. */
function isAligned({ passed, parsed, parsedTwice }: Comparison): boolean {
  if (!Array.isArray(passed) || !Array.isArray(parsed) || passed.length !== parsed.length)
    return false
  // A schema that sorts leaves its own output alone, and one that converts usually does not.
  const isSettled = isSameValue(parsed, parsedTwice)
  const labels = new Set(parsed.map(labelOf))
  return passed.every((element, at) => {
    if (isSameValue(element, parsed[at])) return true
    const label = labelOf(element)
    if (label !== labelOf(parsed[at])) {
      // Its texts are at another position, so the schema has moved it, unless it may have converted a plain value into another.
      const mayBeConverted = !isSettled && !isRecord(element)
      return !labels.has(label) || mayBeConverted
    }
    if (!isSettled) return true
    // Labels can repeat. An element that is unchanged beside its place, or at an end, has been moved.
    const nearby = [parsed[at - 1], parsed[at + 1], parsed[0], parsed.at(-1)]
    return !nearby.some((other) => isSameValue(element, other))
  })
}

/** Returns `passed`, with the result of `choose` wherever `parsed` differs. */
function mapChanges(whole: Comparison, choose: (change: Change) => unknown): unknown {
  const index = indexByPath(whole.got)
  const parents = new Set<unknown>()
  const visit = (part: Comparison, path: string, keys: readonly string[]): unknown => {
    const { got, passed, parsed, parsedTwice, gotParsed, parsedBefore } = part
    if (parents.has(passed) || isSameValue(passed, parsed)) return passed
    const member = (key: string): unknown => {
      const members = {
        got: memberOf(got, key),
        passed: memberOf(passed, key),
        parsed: memberOf(parsed, key),
        parsedTwice: memberOf(parsedTwice, key),
        gotParsed: memberOf(gotParsed, key),
        parsedBefore: memberOf(parsedBefore, key),
      }
      parents.add(passed)
      const value = visit(members, pathTo(path, passed, key), [...keys, key])
      parents.delete(passed)
      return value
    }
    if (Array.isArray(passed) && isAligned(part)) return passed.map((_, at) => member(`${at}`))
    if (!isRecord(passed) || !isRecord(parsed))
      return choose({ ...part, known: index.get(path), keys, path })
    const entries = Object.keys({ ...passed, ...parsed }).map((key) => [key, member(key)] as const)
    return Object.fromEntries(
      entries.filter(([key, value]) => value !== undefined || key in parsed),
    )
  }
  return visit(whole, '', [])
}

/** The function passes a value that it got at this place, in any element of the enclosing arrays. */
const isPassedOn = ({ got, passed, known }: Change): boolean =>
  passed !== undefined && (known?.values.has(passed) === true || isSameValue(passed, got))

/** The value lacks the type that the schema gives at this place. */
const hasRawType = ({ passed, parsed, known }: Change): boolean =>
  typeOf(passed) !== typeOf(parsed) && known?.types.has(typeOf(passed)) !== true

/** The schema computes it from members that the function has changed. */
const isDerived = ({ got, passed, parsed, gotParsed }: Change): boolean =>
  got !== undefined &&
  parsed !== undefined &&
  isSameValue(passed, got) &&
  isSameValue(got, gotParsed)

/** Only the schema of the next version makes this change, so the function cannot have got its output. */
const isNewRule = ({ parsed, parsedBefore }: Change): boolean => !isSameValue(parsed, parsedBefore)

export interface Circumstances {
  readonly rules: RunRules
  readonly expected: InputFacts['expected']
  parserAt(keys: readonly string[]): ParseMember
}

export interface Resolved {
  readonly value: unknown
  readonly verdict: InputVerdict
}

/** `normalized`: as by trimming. `added`: the schema sets the member whatever it is given. `converted`: anything else. */
type Treatment = 'normalized' | 'added' | 'converted'

/** What the schema does with the members whose output it would leave alone, by their path. */
async function findTreatments(
  changes: readonly Change[],
  { parserAt }: Circumstances,
): Promise<Map<string, Treatment>> {
  const treatments = new Map<string, Treatment>()
  for (const change of changes) {
    const { path, keys, passed, parsed, parsedTwice } = change
    if (passed === undefined || parsed === undefined || isPassedOn(change)) continue
    if (treatments.has(path) || !isSameValue(parsed, parsedTwice)) continue
    if (await normalizes(change, parserAt(keys))) treatments.set(path, 'normalized')
    else treatments.set(path, (await ignores(change, parserAt(keys))) ? 'added' : 'converted')
  }
  return treatments
}

/** Parses what is raw, and never converts a value that the function got. */
export async function parseRawValues(
  comparison: Comparison,
  circumstances: Circumstances,
): Promise<Resolved> {
  const { expected, rules } = circumstances
  const changes: Change[] = []
  mapChanges(comparison, (change) => changes.push(change))
  const treatments = await findTreatments(changes, circumstances)
  const isAdded = ({ path }: Change): boolean => treatments.get(path) === 'added'
  const hasPassedOn = changes.some((change) => isPassedOn(change) && !isDerived(change))
  // If nothing is passed on and one member has the raw type, the function has built a whole raw input.
  const provesRaw = (change: Change): boolean =>
    hasRawType(change) &&
    !isAdded(change) &&
    change.got !== undefined &&
    typeOf(change.got) === typeOf(change.parsed)
  if (!hasPassedOn && changes.some(provesRaw)) return { value: comparison.parsed, verdict: 'raw' }
  const takesParsed = (change: Change): boolean => {
    const { passed, parsed, parsedTwice, path } = change
    if (passed === undefined || isDerived(change) || isNewRule(change)) return true
    // A member that the schema strips may be one that its transform adds.
    if (isPassedOn(change) || isAdded(change) || parsed === undefined) return false
    return (
      hasRawType(change) ||
      (treatments.get(path) === 'normalized' && isSameValue(parsed, parsedTwice))
    )
  }
  const converted = changes
    .filter((change) => !takesParsed(change) && !isAdded(change) && change.parsed !== undefined)
    .map((change) => ({
      ...change,
      isPassedOn: isPassedOn(change),
      restoresInput: isSameValue(change.got, change.parsed),
    }))
  const verdict = rules.judgeInput({ converted, hasPassedOn, expected })
  const choose = (change: Change): unknown => (takesParsed(change) ? change.parsed : change.passed)
  return { value: verdict === 'raw' ? comparison.parsed : mapChanges(comparison, choose), verdict }
}
