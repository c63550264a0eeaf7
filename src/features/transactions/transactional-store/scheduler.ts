/**
 * The contract of a scheduler: the part of a database that lets each read, write and commit go on, wait or fail.
 * Schedulers work in memory. The redo log makes their commits durable, in the same order.
 *
 * After P. Bernstein, V. Hadzilacos and N. Goodman, *Concurrency Control and Recovery in Database Systems* (1987).
 */

import { StoreBusyError } from '../../../core/errors/errors.ts'

export interface ConcurrencyControl {
  readonly control: string
  /** For the store. The scheduler owns `table` from now on. */
  readonly scheduler: (table: Table) => Scheduler
}

/** JSON by key. */
export type Table = Map<string, string>
/** JSON by key; `undefined` deletes. */
export type Writes = ReadonlyMap<string, string | undefined>

export interface Scheduler {
  /** @param startOrder is lower for older transactions, and the same for all attempts of one. */
  begin(startOrder: number): ScheduledAttempt
}

/** One attempt, with one call at a time. All its reads are of one consistent state, even if it fails later. */
export interface ScheduledAttempt {
  /** Never called for a key that this attempt has written. @throws {Conflict} */
  read(key: string): string | undefined | Promise<string | undefined>
  /** Absent: writes stay private until the commit. @throws {Conflict} */
  write?(key: string, text: string | undefined): Promise<void>
  /** Validates and installs in one step. @throws {Conflict} */
  commit(writes: Writes): void
  /** Rolls back unless it has committed, and frees what it holds. Also during a call; safe to repeat. */
  end(): void
}

/** The attempt is rolled back, and another one may succeed. */
export class Conflict extends StoreBusyError {}

export function install(
  table: Table,
  writes: Iterable<readonly [string, string | undefined]>,
): void {
  for (const [key, text] of writes) {
    if (text === undefined) table.delete(key)
    else table.set(key, text)
  }
}

type Keys = Pick<ReadonlySet<string>, 'has' | 'keys'>

export function overlap(some: Keys, others: Keys): boolean {
  for (const key of some.keys()) if (others.has(key)) return true
  return false
}

export function isConflict(error: unknown): boolean {
  try {
    return error instanceof Conflict
  } catch {
    return false // a revoked proxy
  }
}
