/**
 * One copy between two databases, and the transactions that it runs in them.
 */

import { CorruptDataError, isHoldfastError, outcomeOf } from '../../../../core/errors/errors.ts'
import type { BroadcastReach } from '../../broadcast/moving.ts'
import type { QueryResult, Statement } from '../../database/dialects.ts'
import { logKeys } from '../../database/ownership.ts'
import { isContention, type Shard, type Steps } from '../../database/shard.ts'
import type { IdColumns } from '../../row-log/row-ids.ts'
import { engines, type Side } from '../schema/schema.ts'
import { keyColumns, keysCondition, type Layout, type Selection } from './row-sql.ts'
import { chunkRowsMax, pageRowsMax } from './row-steps.ts'

export interface CopyContext extends Layout {
  readonly source: Side
  readonly target: Side
  readonly buckets: readonly number[]
  readonly idColumns: IdColumns
  /** Whether writers may log their rows in place of their keys. */
  readonly isLogged: boolean
  /** Set if a comparison of all rows follows this copy. */
  readonly isVerifiedLater?: boolean
  bucketOfKey(key: string): number
  readonly reach: BroadcastReach
  /** How many keys the next page takes. It adapts to their size. */
  readonly page: { keys: number }
  onCopied(rows: number, key: string | undefined): void
  readonly throttle: Throttle
}

/** Call it between pages or chunks. It lets the databases rest, and throws if the write pause has lasted too long. */
export type Throttle = (hasWritten: boolean) => Promise<void>

/** @param page writes one page, and returns whether that was the last. */
export async function repeatThrottled(
  throttle: Throttle,
  page: () => Promise<boolean>,
): Promise<void> {
  for (;;) {
    const isLast = await page()
    if (isLast) return
    await throttle(true)
  }
}

export const pageKeysMax = 200
const attemptsMax = 20

export const read = <Result>({ shard }: Side, steps: Steps<Result>): Promise<Result> =>
  shard.read(engines[shard.dialect.name].reading(steps))

/** Reads from both at once, so their snapshots are unrelated. */
export const readBoth = <Result>(
  { source, target }: CopyContext,
  steps: (side: Side) => Steps<Result>,
): Promise<[source: Result, target: Result]> =>
  Promise.all([read(source, steps(source)), read(target, steps(target))])

/** Returns a shard whose single statements fail if row-level security would hide rows from them. */
export function withAllRowsVisible(side: Side): Shard {
  if (side.shard.dialect.name !== 'postgres') return side.shard
  function* single(statement: Statement): Steps<QueryResult> {
    return yield statement
  }
  return { ...side.shard, run: (statement) => read(side, single(statement)) }
}

/** Whether Postgres has refused a write for a foreign key. */
export const isMissingParent = (error: unknown): boolean =>
  isHoldfastError(error) && Object(error.cause).code === '23503'

const writeRowsMin = 50

/** By database, because each attempt of the mover has its own shards. */
const writeSizes = new WeakMap<Shard['database'], number>()

/**
 * How many rows the mover inserts or deletes in one transaction. A fixed number that a slow database cannot write within
 * `timeoutMs` would fail in every attempt, so it shrinks after a failure and grows with each success.
 */
export const writeSizeOf = ({ database }: Shard): number => writeSizes.get(database) ?? pageRowsMax

function growWrites(shard: Shard): void {
  writeSizes.set(shard.database, Math.min(chunkRowsMax, Math.ceil(1.1 * writeSizeOf(shard))))
}

function shrinkWrites(shard: Shard): void {
  writeSizes.set(shard.database, Math.max(writeRowsMin, Math.floor(writeSizeOf(shard) / 4)))
}

/** A statement that timed out is none, because the same rows would time out again. */
function isLockConflict(error: unknown): boolean {
  const cause = isHoldfastError(error) ? error.cause : undefined
  const { code, errno } = (cause ?? {}) as { code?: string; errno?: number }
  const isLockTimeout = code === '55P03'
  const isStatementTimeout = code === '57014' || errno === 1969 || errno === 3024
  return isLockTimeout || (isContention(cause) && !isStatementTimeout)
}

/**
 * Retries a transaction that lost a lock conflict. After the last attempt, the controller reports the error.
 * @param updated the tables in which the work may also update rows, where foreign keys are enforced.
 */
export async function write<Result>(
  { shard, schema }: Side,
  work: (isEnforced: boolean) => Steps<Result>,
  updated: readonly string[] = [],
): Promise<Result> {
  for (let attempt = 1; ; attempt++) {
    try {
      const steps = engines[shard.dialect.name].writing(shard, schema, work, updated)
      const result = await shard.write(steps)
      growWrites(shard)
      return result
    } catch (error) {
      const mayRetry = shard.dialect.name !== 'sqlite' && isLockConflict(error)
      if (mayRetry && attempt < attemptsMax) continue
      if (!mayRetry && outcomeOf(error) !== 'invalid') shrinkWrites(shard)
      throw error
    }
  }
}

/** Has these keys copied whole, by an entry in the source's change log. */
export const logWholeKeys = (copy: CopyContext, keys: readonly string[]): Statement =>
  logKeys(copy.source.shard, 'change', new Map(keys.map((key) => [key, copy.bucketOfKey(key)])))

/** The rows of these keys. It is valid in every shard, whatever the order of its columns. */
export function selectKeys(
  { shard, schema }: Side,
  layout: Layout,
  table: string,
  keys: readonly string[],
): Selection {
  const { dialect } = shard
  return {
    table: dialect.quote(table),
    fields: (schema.catalog.get(table) ?? []).filter(({ isGenerated }) => !isGenerated),
    where: keysCondition(dialect, layout, keyColumns(dialect, layout, table), keys),
  }
}

/** MySQL keeps the type of a DECIMAL or a date in a document, but its text has only doubles and strings. */
function jsonHint({ shard, schema }: Side, table: string): string {
  const column = schema.catalog.get(table)?.find(({ type }) => type === 'json')?.name
  if (shard.dialect.name !== 'mysql' || column === undefined) return ''
  return `; if a JSON column has DECIMAL, date or binary values, first turn them into doubles and strings, as with UPDATE ${table} SET ${column} = CAST(${column} AS CHAR)`
}

export const changedByTargetError = ({ target }: CopyContext, table: string): Error =>
  new CorruptDataError(
    `"${target.shard.name}" has changed rows of ${table} that were copied to it, as a trigger would${jsonHint(target, table)}`,
  )
