/**
 * Defers warnings about unknown options for values that are created without a node, such as the rules of a policy. The feature
 * that receives the value reports them.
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
