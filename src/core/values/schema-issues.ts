/**
 * Describes what a schema has rejected, without the value, which may be secret and would end up in logs.
 *
 * Libraries quote the value in their messages, and so can the application's own. A message is therefore shown only if it has no
 * part of the value. Otherwise the description is built from the fields of the issue that come from the schema.
 *
 * Example: for `{ role: 'hunter22' }`, zod 3 says "Invalid enum value. Expected 'admin' | 'user', received 'hunter22'". That
 * quotes the value, so the description is built from the issue's `options` and the type of the value instead.
 *
 * The member is the part of the value at the issue's path. `quotation.ts` collects the strings and numbers in a value, and
 * searches a message for them. A false match costs only a less specific description, whereas a missed one leaks data.
 */
import { describeError } from '../errors/describe-error.ts'
import { shownType } from '../options/arguments.ts'
import { hasPieceOf, hasWord, textsOf, type ValueTexts } from './quotation.ts'

export interface SchemaIssue {
  readonly message: string
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined
}

/** The fields that zod, valibot and arktype add. The standard has none of them. */
type IssueFields = Readonly<Record<string, unknown>>

const messageLengthMax = 300
const dateAdvice =
  '. A Date is kept as a Date: let the schema accept it, as z.coerce.date() does, or pass its toISOString()'
/** How many characters in a row count as a quotation: of the rejected member, and of the rest of the value. */
const pieceLength = { member: 8, rest: 16 } as const

/** @returns `path: problem` for each issue. */
export function describeIssues(issues: readonly SchemaIssue[], value: unknown): string[] {
  const whole = textsOf(value)
  return Array.from(issues, (issue) => {
    const path = Array.from(issue.path ?? [], (step) =>
      typeof step === 'object' ? step.key : step,
    )
    const member = path.reduce(memberOf, value)
    let problem = describeProblem(issue, member, whole)
    if (member instanceof Date && /\bstring\b/.test(problem)) problem += dateAdvice
    return path.length === 0 ? problem : `${path.map(String).join('.')}: ${problem}`
  })
}

function memberOf(holder: unknown, key: PropertyKey): unknown {
  if (holder instanceof Map) return holder.get(key)
  // The path may continue into what a transform has made of a string. That string then counts as the member.
  return typeof holder === 'object' && holder !== null ? Reflect.get(holder, key) : holder
}

/**
 * Returns the library's message if it passes both searches, for long pieces and for short words, and otherwise a description of
 * its own.
 */
function describeProblem(issue: SchemaIssue, member: unknown, whole: ValueTexts): string {
  const fields = issue as unknown as IssueFields
  const own = textsOf(member)
  // A member that is too large to be searched whole (`isPartial`) is assumed to be quoted.
  const isQuoted = (text: string) =>
    own.isPartial ||
    hasPieceOf(text, own, pieceLength.member) ||
    hasPieceOf(text, whole, pieceLength.rest)
  const message = String(issue.message).slice(0, messageLengthMax)
  // A short text such as `42` occurs in many messages by chance, so it counts only as a whole word.
  const words = [...own.short, ...renderedValues(fields)]
  if (!isQuoted(message) && !words.some((word) => hasWord(message, word))) return message

  const expected = expectationOf(fields, isQuoted)
  const received = `received ${shownType(member)}`
  if (expected === undefined) return `is not valid, ${received}`
  return `expected ${expected.slice(0, messageLengthMax)}, ${received}`
}

/**
 * The value as the library prints it, in `received` (zod, valibot) or `actual` (arktype). After a transform it differs from the
 * member, so the search for the member would miss it. A mere type name, such as "a string", reveals nothing and is left out.
 *
 * A long text is cut to 40 characters and then to the end of a word, because `hasWord` does not match a part of a word.
 */
function renderedValues({ received, actual }: IssueFields): string[] {
  const typeName = /^(?:an? )?(?:string|number|boolean|object|array|null|undefined|missing|nan|)$/i
  return [received, actual]
    .filter((text) => typeof text === 'string' && !typeName.test(text))
    .map((text) => String(text).slice(0, 40))
    .map((text) => (text.length < 40 ? text : text.replace(/[A-Za-z\d]+$/, '') || text))
}

/**
 * What the schema expects, in words that cannot come from the value. The fields of the issue tell the libraries apart: valibot
 * has `kind`, and arktype has `actual`.
 * @returns `undefined` if there is no safe description.
 */
function expectationOf(
  issue: IssueFields,
  isQuoted: (text: string) => boolean,
): string | undefined {
  const { kind, type, code, expected, errors } = issue
  if (kind === 'schema' || kind === 'validation') return valibotExpectation(issue)
  const isArktype = 'actual' in issue
  if (isArktype && Array.isArray(errors)) {
    const parts = errors.flatMap((inner) => expectationOf(inner, isQuoted) ?? [])
    return parts.join(code === 'union' ? ' or ' : ' and ') || undefined
  }
  const ofZod = zodExpectation(issue, String(issue.origin ?? type))
  if (ofZod !== undefined || typeof expected !== 'string') return ofZod
  // The library derives `expected` from the schema, except for a predicate. There the application's code writes it, and may
  // have put the value into it, so it is searched like a message.
  const isFromSchema = code === 'invalid_type' || (isArktype && code !== 'predicate')
  return isFromSchema || !isQuoted(expected) ? expected : undefined
}

function valibotExpectation({ kind, type, expected }: IssueFields): string | undefined {
  if (kind === 'schema') return expected === 'never' ? 'no such member' : String(expected)
  // These are the application's own checks, whose name says nothing about the rule.
  if (type === 'check' || type === 'raw_check') return undefined
  const rule = String(type).replaceAll('_', ' ')
  return typeof expected === 'string' ? `${rule} ${expected}` : `a valid ${rule}`
}

/** For zod 3 and 4. */
function zodExpectation(issue: IssueFields, origin: string): string | undefined {
  const unit = { string: ' characters', array: ' items', set: ' items' }[origin] ?? ''
  switch (issue.code) {
    case 'too_small':
      return `${issue.inclusive ? 'at least' : 'more than'} ${issue.minimum}${unit}`
    case 'too_big':
      return `${issue.inclusive ? 'at most' : 'less than'} ${issue.maximum}${unit}`
    case 'not_multiple_of':
      return `a multiple of ${issue.divisor ?? issue.multipleOf}`
    case 'invalid_literal':
      return literal(issue.expected)
    case 'invalid_format':
    case 'invalid_string':
      return zodFormat(issue)
    case 'unrecognized_keys':
      return `no member ${listOf(issue.keys)}`
    case 'invalid_value':
    case 'invalid_enum_value':
    case 'invalid_union_discriminator':
      return `one of ${listOf(issue.values ?? issue.options)}`
    default:
      return undefined
  }
}

function zodFormat(issue: IssueFields): string {
  const { format, validation = format, pattern, prefix, suffix, includes } = issue
  if (validation === 'regex' && pattern !== undefined) return `a match of ${pattern}`
  if (typeof validation !== 'string') return `the format ${JSON.stringify(validation)}`
  const part = prefix ?? suffix ?? includes
  if (part === undefined) return `the format ${validation}`
  return `text that ${validation.replace('_', ' ')} ${literal(part)}`
}

const literal = (value: unknown): string => (typeof value === 'string' ? `"${value}"` : `${value}`)
const listOf = (values: unknown): string => [values].flat().map(literal).join(', ')

/**
 * What a schema threw, if it has no part of the value. Otherwise an error with only its name, code and stack frames.
 */
export function withoutValue(thrown: unknown, value: unknown): unknown {
  if (!mayQuote(thrown, value)) return thrown
  const { name = 'Error', code, stack = '' } = describeError(thrown)
  const copy = new Error(`${name}, whose text is not shown because it may quote the value`)
  return Object.assign(copy, { name, stack: `${copy.message}\n${stack}` }, code && { code })
}

function mayQuote(thrown: unknown, value: unknown): boolean {
  try {
    const whole = textsOf(value)
    const { joined, short, isPartial } = textsOf(thrown)
    // The raw message is searched, because `describeError` hides values that printing the error would show.
    const message = typeof thrown === 'string' ? thrown : Object(thrown).message
    const text = [message, ...short].join(' ')
    return (
      isPartial ||
      whole.isPartial ||
      hasPieceOf(joined, whole, pieceLength.member) ||
      whole.short.some((word) => hasWord(text, word))
    )
  } catch {
    return true // a getter or a proxy threw, so it cannot be searched
  }
}
