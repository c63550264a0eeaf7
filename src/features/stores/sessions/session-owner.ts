/**
 * The owner of a session, as the option `owner` derives it from the data.
 */
import { SchemaMismatchError } from '../../../core/errors/errors.ts'
import { requireText } from '../../../core/options/arguments.ts'
import type { SessionsOptions } from './types.ts'

type OwnerOption<Data> = SessionsOptions<Data>['owner']

/** `42`, `42n` and `'42'` are one owner. */
export function normalizeOwner(subject: string, owner: string | number | bigint): string {
  const text = typeof owner === 'bigint' || Number.isSafeInteger(owner) ? String(owner) : owner
  requireText(subject, text as string, 200)
  return text as string
}

export function deriveOwner<Data>(
  subject: string,
  option: OwnerOption<Data>,
  data: Data,
): string | undefined {
  const owner = option?.(data) ?? undefined
  return owner === undefined ? undefined : normalizeOwner(`owner of ${subject}`, owner)
}

/** Stored data can be older than the option. If it does not fit, the user must still be able to log in again. */
export function deriveStoredOwner<Data>(
  subject: string,
  option: OwnerOption<Data>,
  data: Data,
): string | undefined {
  try {
    return deriveOwner(subject, option, data)
  } catch (cause) {
    throw new SchemaMismatchError(`the option \`owner\` fails on the stored data of ${subject}`, {
      cause,
    })
  }
}
