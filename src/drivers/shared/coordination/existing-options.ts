/** The option `existing` of the drivers that share locks with other libraries, and its checks. */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireObject,
  requireOneOf,
  requireOptions,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'
import type { MisuseContext } from '../../../core/options/misuse.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import { requireName } from '../names.ts'

/** An exclusive lock that other programs also take, with another library. */
export interface ExistingLock<Format extends string> {
  /** The library whose stored format the lock has. */
  readonly format: Format
  /**
   * The lock's name or path in the other programs, with `{key}` once in place of the key: `order:{key}`. Nothing is
   * escaped, and the namespace is not added. At most 300 characters.
   */
  readonly key: string
}

export interface LockFormat {
  readonly driver: string
  readonly format: string
  /** A valid template, for error messages. */
  readonly example: string
  /** @returns what was expected, if the format has no lock of this name. */
  findMistake?(externalName: string): string | undefined
}

/** A lock's name in Holdfast, and the text around a key in its external name. */
export interface LockMapping {
  readonly name: string
  readonly before: string
  readonly after: string
  readonly format: LockFormat
}

type ExistingLocks = Readonly<Record<string, ExistingLock<string>>> | undefined

const entryNames = optionNames<ExistingLock<string>>(
  { format: true, key: true },
  { path: 'key', name: 'key', prefix: 'key' },
)

const subjectOf = ({ driver }: LockFormat, name: string): string =>
  `existing[${JSON.stringify(name)}] of ${driver}`

/** @throws {InvalidArgumentError} */
export function parseExistingLocks(
  format: LockFormat,
  existing: ExistingLocks,
): readonly LockMapping[] {
  requireOptions(`existing of ${format.driver}`, existing)
  return Object.entries(existing ?? {}).map(([name, entry]) => {
    requireText(`a name in existing of ${format.driver}`, name, 100)
    const subject = subjectOf(format, name)
    if (typeof entry === 'string') {
      throw new InvalidArgumentError(
        `${subject} is ${shownValue(entry)}; expected an object such as { format: '${format.format}', key: '${format.example}' }`,
      )
    }
    requireObject(subject, entry)
    requireOneOf(`format in ${subject}`, entry.format, [format.format])
    requireName(`key in ${subject}`, entry.key, 300)
    const parts = entry.key.split('{key}')
    const [before = '', after = ''] = parts
    const expected =
      parts.length === 2 ? format.findMistake?.(entry.key) : 'a template with {key} exactly once'
    if (expected === undefined) return { name, before, after, format }
    throw new InvalidArgumentError(
      `key in ${subject} is ${shownValue(entry.key)}; expected ${expected}, such as "${format.example}"`,
    )
  })
}

/** @throws {InvalidArgumentError} an option is unknown. */
export function checkExistingNames(
  context: MisuseContext,
  format: LockFormat,
  existing: ExistingLocks,
): void {
  for (const [name, entry] of Object.entries(existing ?? {})) {
    checkOptionNames(context, subjectOf(format, name), entry, entryNames)
  }
}
