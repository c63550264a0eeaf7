/**
 * The proof before a switch: source and target have the same count and checksum for each key and table. A key that is
 * in a log may differ, because it is copied and compared again. Any other difference comes from a write that
 * bypassed `shard(key)`, or from a trigger at the target. It is repaired, and everything is compared once more.
 */

import { CorruptDataError, outcomeOf } from '../../../../core/errors/errors.ts'
import { placeholders } from '../../database/literals.ts'
import type { Steps } from '../../database/shard.ts'
import { statements } from '../../database/shard.ts'
import type { Side } from '../schema/schema.ts'
import { type CopyContext, logWholeKeys, pageKeysMax, read, selectKeys } from './copy.ts'
import { findLooseKeys, requireSameKey } from './references.ts'
import { fitKeysToPage, synchronizeLargeKey } from './row-copy.ts'
import { copyLoggedRows, findKeysWithEvents } from './row-events.ts'
import { keyTextSql } from './row-sql.ts'
import { type Checksum, checksums, isSameChecksum, measure } from './row-steps.ts'

const roundsMax = 3

/** By table and key. */
type Sums = Map<string, Map<string, Checksum>>

/** Returns `undefined` if the target's rows far exceed a page. */
function* readChecksums(
  copy: CopyContext,
  side: Side,
  keys: readonly string[],
): Steps<Sums | undefined> {
  const { dialect } = side.shard
  const tables = [...copy.tables.keys()]
  const selections = tables.map((table) => ({
    ...selectKeys(copy.source, copy, table, keys),
    label: keyTextSql(dialect, copy, table),
  }))
  if (side === copy.target) {
    const pages = yield* measure(dialect, selections)
    if (pages >= 2) return undefined
  }
  const sums = yield* checksums(dialect, selections)
  return new Map(tables.map((table, at) => [table, sums[at] ?? new Map()]))
}

interface Page {
  readonly keys: readonly string[]
  /** `undefined` if the page has a single key whose rows exceed the page size. */
  readonly sums: Sums | undefined
  readonly isLast: boolean
}

function* readSource(copy: CopyContext, after: string): Steps<Page | undefined> {
  const { source, buckets } = copy
  const { rows } = yield source.shard.sql(
    `SELECT shard_key FROM holdfast_shard_copied WHERE scope = ? AND bucket IN (${buckets}) AND shard_key > ?
     ORDER BY shard_key LIMIT ${pageKeysMax}`,
    source.shard.scope,
    after,
  )
  if (rows.length === 0) return undefined
  const { keys, isLarge } = yield* fitKeysToPage(
    copy,
    rows.map((row) => String(row.shard_key)),
  )
  const looseKeys = findLooseKeys(source.schema.foreignKeys, copy.tables)
  yield* requireSameKey(source, copy, looseKeys, 'referring', keys)
  yield* requireSameKey(source, copy, looseKeys, 'referred', keys)
  const isLast = rows.length < pageKeysMax && keys.length === rows.length
  return {
    keys,
    isLast,
    sums: isLarge ? undefined : yield* readChecksums(copy, source, keys),
  }
}

/** Returns those keys that are waiting to be copied whole. */
async function findLogged(
  { source, buckets }: CopyContext,
  keys: readonly string[],
): Promise<string[]> {
  const { run, sql, scope } = source.shard
  const text = `SELECT DISTINCT shard_key FROM holdfast_shard_change
    WHERE scope = ? AND bucket IN (${buckets}) AND shard_key IN (${placeholders(keys)})`
  return (await run(sql(text, scope, ...keys))).rows.map((row) => String(row.shard_key))
}

const copyAgain = (copy: CopyContext, keys: readonly string[]): Promise<void> =>
  copy.source.shard.write(statements(logWholeKeys(copy, keys)))

/** Rows that differ although their key was not written. */
interface Difference {
  readonly key: string
  readonly table: string
}

/** The pass repairs what differs at once. */
async function compareLarge(copy: CopyContext, key: string): Promise<Difference | undefined> {
  const pending = await findLogged(copy, [key])
  if (pending.length > 0) return undefined
  let table: string | undefined
  try {
    table = await synchronizeLargeKey(copy, key)
  } catch (error) {
    if (outcomeOf(error) !== 'invalid') throw error
    // The catch-up repeats the pass, and reports the error unless a write has caused it.
    await copyAgain(copy, [key])
  }
  const written = [...(await findLogged(copy, [key])), ...(await findKeysWithEvents(copy, [key]))]
  if (table === undefined || written.length > 0) return undefined
  return { key, table }
}

/** Has the keys that differ copied again. */
async function compareSmall(
  copy: CopyContext,
  keys: readonly string[],
  sums: Sums,
): Promise<Difference | undefined> {
  const targetSums = await read(copy.target, readChecksums(copy, copy.target, keys))
  const isEqual = (table: string, key: string): boolean =>
    targetSums !== undefined &&
    isSameChecksum(sums.get(table)?.get(key), targetSums.get(table)?.get(key))
  const differing = new Map<string, Difference>()
  for (const key of keys) {
    const table = [...sums.keys()].find((one) => !isEqual(one, key))
    if (table !== undefined) differing.set(key, { key, table })
  }
  if (differing.size === 0) return undefined
  for (const key of await findLogged(copy, [...differing.keys()])) differing.delete(key)
  if (differing.size > 0) await copyAgain(copy, [...differing.keys()])
  for (const key of await findKeysWithEvents(copy, [...differing.keys()])) differing.delete(key)
  return [...differing.values()].at(-1)
}

/** Compares all keys that have been copied. @returns the last difference. */
async function compareAll(copy: CopyContext): Promise<Difference | undefined> {
  let last: Difference | undefined
  let after = ''
  for (;;) {
    await copyLoggedRows(copy)
    const page = await read(copy.source, readSource(copy, after))
    if (page === undefined) return last
    const { keys, sums } = page
    const difference = sums
      ? await compareSmall(copy, keys, sums)
      : await compareLarge(copy, keys[0] ?? '')
    last = difference ?? last
    if (page.isLast) return last
    after = keys.at(-1) ?? ''
    await copy.throttle(false)
  }
}

/** @param catchUp copies what the log names. @throws {CorruptDataError} differences keep appearing. */
export async function verify(copy: CopyContext, catchUp: () => Promise<void>): Promise<void> {
  for (let round = 1; ; round++) {
    const difference = await compareAll(copy)
    if (difference === undefined) return
    if (round === roundsMax) {
      throw new CorruptDataError(
        `"${copy.source.shard.name}" and "${copy.target.shard.name}" keep differing in rows of the key "${difference.key}" in ${difference.table}; expected every write to go through shard(key), and to touch only that key`,
      )
    }
    await catchUp()
  }
}
