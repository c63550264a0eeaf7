/**
 * Unknown options of values that are made without a node, such as the rules of a policy. They are kept beside the value,
 * and reported by the feature that is given the value.
 */
import { type Misuse, type MisuseContext, reportMisuse } from './misuse.ts'
import { type OptionNames, unknownOptions } from './option-names.ts'

const kept = new WeakMap<object, readonly Misuse[]>()

/** @returns `made`. */
export function keepUnknownOptions<Made extends object>(
  subject: string,
  options: object | undefined,
  names: OptionNames,
  made: Made,
): Made {
  const unknown = unknownOptions(subject, options, names)
  if (unknown.length > 0) kept.set(made, unknown)
  return made
}

/** @throws {InvalidArgumentError} one of the values was made with an unknown option, and the node is strict. */
export function reportKeptOptions(context: MisuseContext, ...values: readonly unknown[]): void {
  for (const value of values) {
    for (const misuse of kept.get(value as object) ?? []) reportMisuse(context, misuse)
  }
}
