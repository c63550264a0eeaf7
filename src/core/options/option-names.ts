/**
 * Unknown options. JavaScript callers get no compiler error for `{ delay: 5000 }`, so every function that takes options
 * compares their names with a list that the compiler keeps complete.
 */
import { InvalidArgumentError } from '../errors/errors.ts'
import { closestWord } from '../errors/suggestion.ts'
import { type MisuseContext, warnOfUnknownOption } from './misuse.ts'

export interface OptionNames {
  readonly known: ReadonlySet<string>
  readonly aliases: Readonly<Record<string, string>>
}

type KeysOf<Options> = Options extends unknown ? keyof Options & string : never

/**
 * At the top of a file: `optionNames<SendOptions>({ id: true, delayMs: true }, { jobId: 'id' })`.
 * @param aliases what other libraries call an option, where spelling alone does not lead to ours.
 */
export function optionNames<Options>(
  names: Readonly<Record<KeysOf<Options>, true>>,
  aliases: Readonly<Record<string, KeysOf<Options>>> = {},
): OptionNames {
  return { known: new Set(Object.keys(names)), aliases }
}

/**
 * Refuses an option that is not in `names`, or warns of it once under `strict: false`. Allocates nothing if all are known.
 * @param subject whose options they are: `send() of queue "orders"`.
 * @throws {InvalidArgumentError}
 */
export function checkOptionNames(
  context: MisuseContext,
  subject: string,
  options: object | undefined,
  names: OptionNames,
): void {
  if (context.strict !== false) {
    requireKnownOptions(subject, options, names)
    return
  }
  if (typeof options !== 'object') return
  for (const name in options) {
    if (names.known.has(name) || !isSet(options, name)) continue
    const { message, fields } = describeUnknown(subject, name, names)
    warnOfUnknownOption(context, message, fields)
  }
}

/**
 * Refuses an unknown option whatever `strict` says: of a function without a node, or where ignoring it would do harm.
 * @throws {InvalidArgumentError}
 */
export function requireKnownOptions(
  subject: string,
  options: object | undefined,
  names: OptionNames,
): void {
  if (typeof options !== 'object') return
  for (const name in options) {
    if (names.known.has(name) || !isSet(options, name)) continue
    const { message, fields } = describeUnknown(subject, name, names)
    throw new InvalidArgumentError(message, { details: fields })
  }
}

function isSet(options: object, name: string): boolean {
  return Object.hasOwn(options, name) && (options as Record<string, unknown>)[name] !== undefined
}

function describeUnknown(subject: string, name: string, names: OptionNames) {
  const option = name.slice(0, 60)
  const suggestion = suggestionFor(option, names)
  const advice =
    suggestion === undefined
      ? `its options are ${[...names.known].join(', ') || 'none'}`
      : `did you mean "${suggestion}"?`
  return {
    message: `${subject} has no option ${JSON.stringify(option)}; ${advice}`,
    fields: { subject, option, ...(suggestion === undefined ? {} : { suggestion }) },
  }
}

function suggestionFor(option: string, { known, aliases }: OptionNames): string | undefined {
  if (Object.hasOwn(aliases, option)) return aliases[option]
  const words = normalizeName(option)
  return [...known].find((name) => normalizeName(name) === words) ?? closestWord(option, [...known])
}

/** `maxAttempts`, `max_attempts` and `attemptsMax` have the same words. Units do not count. */
function normalizeName(name: string): string {
  return name
    .split(/[-_]|(?<=[a-z])(?=[A-Z])/)
    .map((word) => word.toLowerCase())
    .filter((word) => !/^(ms|millis|milliseconds|s|sec|secs|seconds|bytes)$/.test(word))
    .sort()
    .join('')
}
