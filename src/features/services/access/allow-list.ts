/**
 * Access control lists: which callers may use which procedure. What is not listed is denied.
 *
 * An entry is the first name in a certificate, or `token:SUBJECT`, `token:*` or `scope:SCOPE`. The prefixes keep the two
 * kinds apart: a user who signs up as "order" is not the order service.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireOneOf,
  requireOptions,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'
import type { Procedures } from '../rpc/service.ts'

export type Allow<P extends Procedures> = { readonly [Name in keyof P]?: readonly string[] }

const callersMax = 1_000

export const isTokenEntry = (entry: string): boolean => /^(token|scope):/.test(entry)

/** @returns the entries of each procedure. @throws {InvalidArgumentError} */
export function parseAllowList(
  subject: string,
  allow: Allow<Procedures> | undefined,
  procedures: readonly string[],
): ReadonlyMap<string, ReadonlySet<string>> {
  requireOptions(subject, allow)
  const allowed = new Map<string, ReadonlySet<string>>()
  for (const [procedure, callers = []] of Object.entries(allow ?? {})) {
    requireOneOf(`a procedure in ${subject}`, procedure, procedures)
    if (!Array.isArray(callers) || callers.length > callersMax) {
      throw new InvalidArgumentError(
        `${procedure} in ${subject} is ${shownValue(callers)}; expected a list of at most ${callersMax} names`,
      )
    }
    for (const caller of callers) requireText(`a caller in ${subject}`, caller, 300)
    allowed.set(procedure, new Set(callers))
  }
  return allowed
}
