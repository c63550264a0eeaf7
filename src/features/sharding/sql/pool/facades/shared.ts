/**
 * What the facades for pg and mysql2 have in common.
 */
import { ConfigurationError } from '../../../../../core/errors/errors.ts'
import { requireAtRunTime } from '../../../../../core/runtime/nodejs/package-files/location.ts'
import { unsupportedSql } from '../../refusal.ts'
import type { SessionQueue } from '../sessions.ts'

export type Options = Readonly<Record<string, unknown>>
export type Callback = (error: unknown, ...results: unknown[]) => void

export interface FacadeContext {
  /** The real pool of one database, whose class and settings the facade adopts. */
  readonly client: unknown
  readonly max: number
  open(): SessionQueue
}

/** Synchronous, because an ORM checks the class of a pool in its constructor. */
export function loadClient<Exports>(name: 'pg' | 'mysql2/promise'): Exports {
  try {
    return requireAtRunTime(name) as Exports
  } catch (cause) {
    const [packageName] = name.split('/')
    throw new ConfigurationError(
      `pool() needs the package "${packageName}": run "npm install ${packageName}", and keep it external if you bundle the program`,
      { cause },
    )
  }
}

export function promiseOrCallback<Result>(
  result: Promise<Result>,
  callback: Callback | undefined,
): Promise<Result> | undefined {
  if (callback === undefined) return result
  result.then((value) => callback(null, value), callback)
  return undefined
}

/** Omits undefined options, which would hide those of the real pools. */
export function pick(options: Options, names: readonly string[]): Record<string, unknown> {
  const picked: Record<string, unknown> = {}
  for (const name of names) if (options[name] !== undefined) picked[name] = options[name]
  return picked
}

export const streamRefusal = (): Error =>
  unsupportedSql(
    'This pool has no cursors or streams, because they are tied to one database connection',
    'Read in pages with WHERE id > last ORDER BY id LIMIT n, write with INSERT, or use the connection of transaction()',
  )
