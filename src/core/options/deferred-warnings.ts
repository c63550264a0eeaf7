/**
 * Defers warnings about unknown options for values that are created without a node, such as the rules of a policy. The feature
 * that receives the value reports them.
 */
import { type Misuse, type MisuseContext, reportMisuse } from './misuse.ts'
import { type OptionNames, unknownOptions } from './option-names.ts'

const deferred = new WeakMap<object, readonly Misuse[]>()

/** @returns `value`. */
export function deferUnknownOptions<Value extends object>(
  subject: string,
  options: object | undefined,
  names: OptionNames,
  value: Value,
): Value {
  const unknown = unknownOptions(subject, options, names)
  if (unknown.length > 0) deferred.set(value, unknown)
  return value
}

/** @throws {InvalidArgumentError} one of the values was made with an unknown option, and the node is strict. */
export function reportDeferredOptions(context: MisuseContext, ...values: readonly unknown[]): void {
  for (const value of values) {
    for (const misuse of deferred.get(value as object) ?? []) reportMisuse(context, misuse)
  }
}
