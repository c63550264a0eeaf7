/**
 * Declarative command-line options, each with a type, a description and a default. The parser, help, suggestions, completion
 * and `docs/reference/command-line.md` are derived from them.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { shownValue } from '../../../core/options/arguments.ts'

/** The type of an option's value, with its parser. */
export interface ValueKind<Value> {
  /** Stands for the value in the help. */
  readonly placeholder: string
  /** Completes "expected …". */
  readonly expected: string
  /** The allowed values, if there are few. */
  readonly choices?: readonly string[]
  /** A list to which each repetition of the option adds. Otherwise the last one counts. */
  readonly accumulates?: boolean
  /** What joins the repetitions for `parse`. Default: a comma. */
  readonly separator?: string
  /** @returns `undefined` if the text is invalid. */
  parse(text: string): Value | undefined
}

export interface Option<Value> {
  readonly about: string
  /** `undefined` for a flag, which takes no value. */
  readonly kind: ValueKind<unknown> | undefined
  /** What the help shows as its default. */
  readonly fallback: string | undefined
  readonly required: boolean
  /**
   * @param text `undefined` if the option was omitted.
   * @throws {InvalidArgumentError}
   */
  read(name: string, text: string | undefined): Value
}

export type OptionTable = Readonly<Record<string, Option<unknown>>>

export type OptionValues<Table extends OptionTable> = {
  readonly [Name in keyof Table]: Table[Name] extends Option<infer Value> ? Value : never
}

export function flag(about: string): Option<boolean> {
  const read = (_: string, text: string | undefined): boolean => text !== undefined
  return { about, kind: undefined, fallback: undefined, required: false, read }
}

export function optional<Value>(kind: ValueKind<Value>, about: string): Option<Value | undefined> {
  const read = (name: string, text: string | undefined): Value | undefined =>
    text === undefined ? undefined : parseValue(kind, name, text)
  return { about, kind, fallback: undefined, required: false, read }
}

export function required<Value>(kind: ValueKind<Value>, about: string): Option<Value> {
  const read = (name: string, text: string | undefined): Value => {
    if (text !== undefined) return parseValue(kind, name, text)
    throw new InvalidArgumentError(`${name} is missing; expected ${kind.expected}`)
  }
  return { about, kind, fallback: undefined, required: true, read }
}

/** @param fallback is parsed like a value from the command line. */
export function withDefault<Value>(
  kind: ValueKind<Value>,
  fallback: string,
  about: string,
): Option<Value> {
  const read = (name: string, text: string | undefined): Value =>
    parseValue(kind, name, text ?? fallback)
  return { about, kind, fallback, required: false, read }
}

function parseValue<Value>(kind: ValueKind<Value>, name: string, text: string): Value {
  const value = text.isWellFormed() ? kind.parse(text) : undefined
  if (value !== undefined) return value
  throw new InvalidArgumentError(`${name} is ${shownValue(text)}; expected ${kind.expected}`)
}
