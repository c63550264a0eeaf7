/**
 * Parsers for option values. They are strict, so that a typo causes an error and not a different value.
 */
import { isAmbiguousNumber } from '../../../core/runtime/reading/ambiguous-number.ts'
import type { ValueKind } from './option.ts'

const textLengthMax = 4_096

/** @param placeholder such as `FILE`. */
export function text(placeholder: string, lengthMax: number = textLengthMax): ValueKind<string> {
  return {
    placeholder,
    expected: `1 to ${lengthMax} characters`,
    parse: (input) => (input.trim() !== '' && input.length <= lengthMax ? input : undefined),
  }
}

export function wholeNumber(min: number, max: number = Number.MAX_SAFE_INTEGER): ValueKind<number> {
  const bounds = max === Number.MAX_SAFE_INTEGER ? `from ${min}` : `from ${min} to ${max}`
  return {
    placeholder: 'N',
    expected: `a whole number ${bounds}`,
    // Digits only: Number() would also take "0x10", "1e3" and "".
    parse(input) {
      const value = /^\d{1,16}$/.test(input) ? Number(input) : Number.NaN
      return Number.isSafeInteger(value) && value >= min && value <= max ? value : undefined
    },
  }
}

export const positiveNumber: ValueKind<number> = {
  placeholder: 'N',
  expected: 'a number above 0, such as 1.5 or 1500, and not the ambiguous 1.500',
  parse(input) {
    if (isAmbiguousNumber(input)) return undefined
    const value = /^\d{1,12}(\.\d{1,12})?$/.test(input) ? Number(input) : 0
    return value > 0 ? value : undefined
  },
}

export function oneOf<const Choice extends string>(
  choices: readonly Choice[],
  placeholder: string = choices.join('|'),
): ValueKind<Choice> {
  return {
    placeholder,
    expected: choices.length === 2 ? choices.join(' or ') : `one of ${choices.join(', ')}`,
    choices,
    parse: (input) => choices.find((choice) => choice === input),
  }
}

/** A comma-separated list of values of one kind. */
export function listOf<Value>(kind: ValueKind<Value>): ValueKind<readonly Value[]> {
  return {
    placeholder: `${kind.placeholder},…`,
    expected: `${kind.expected}, or several with commas between them`,
    ...(kind.choices ? { choices: kind.choices } : {}),
    parse(input) {
      const values = input.split(',').map((part) => kind.parse(part.trim()))
      return values.includes(undefined) ? undefined : (values as readonly Value[])
    },
  }
}

const addressPattern = /^(\[[^\]]+\]|[^:\s]+):(\d{1,5})$/

export const address: ValueKind<string> = {
  placeholder: 'HOST:PORT',
  expected: 'HOST:PORT',
  parse(input) {
    const port = Number(addressPattern.exec(input)?.[2] ?? Number.NaN)
    return port <= 65_535 ? input : undefined
  },
}

/** One text for each repetition of the option. A text may have commas, and no error shows it. */
export function repeated(placeholder: string, expected: string): ValueKind<readonly string[]> {
  // No argument can have a NUL.
  const separator = '\0'
  return {
    placeholder,
    expected,
    accumulates: true,
    separator,
    parse: (all) => all.split(separator),
  }
}
