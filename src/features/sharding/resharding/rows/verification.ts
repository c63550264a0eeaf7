/**
 * The proof before a switch: source and target have the same count and checksum for each key and table. A key that is
 * in a log may differ, because it is copied and compared again. Any other difference comes from a write that
 * bypassed `shard(key)`, or from a trigger at the target. It is repaired, and everything is compared once more.
 */
import { CorruptDataError, outcomeOf } from '../../../../core/errors/errors.ts'
import { logKeys } from '../../database/ownership.ts'
import type { Steps } from '../../database/shard.ts'
import { statements } from '../schema/engine.ts'
import type { Side } from '../schema/schema.ts'
import { type CopyContext, pageKeysMax, read, selectKeys } from './copy.ts'
import { findLooseKeys, requireSameKey } from './references.ts'
import { fitKeysToPage, synchronizeLargeKey } from './row-copy.ts'
import { copyLoggedRows, findKeysWithEvents } from './row-events.ts'
import { keyColumns } from './row-sql.ts'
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
  const tables = [...copy.tables.keys()].map(
    (table) => [table, selectKeys(copy.source, copy, table, keys)] as const,
  )
  if (
    side === copy.target &&
    (yield* measure(
      dialect,
      tables.map(([, selection]) => selection),
    )) >= 2
  )
    return undefined
  const sums = yield* checksums(
    dialect,
    tables.map(([table, selection]) => ({
      ...selection,
      label: dialect.keyText(keyColumns(dialect, copy, table)),
    })),
  )
  return new Map(tables.map(([table], at) => [table, sums[at] ?? new Map()]))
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
  for (const end of ['referring', 'referred'] as const)
    yield* requireSameKey(source, copy, findLooseKeys(source, copy), end, keys)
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
    WHERE scope = ? AND bucket IN (${buckets}) AND shard_key IN (${keys.map(() => '?')})`
  return (await run(sql(text, scope, ...keys))).rows.map((row) => String(row.shard_key))
}

/** Has the keys copied whole again. */
function log(
  { source: { shard }, bucketOfKey }: CopyContext,
  keys: readonly string[],
): Promise<void> {
  const buckets = new Map(keys.map((key) => [key, bucketOfKey(key)]))
  return shard.write(statements(logKeys(shard, 'change', buckets)))
}

/** The pass repairs what differs at once. @returns a table that differed although the key was not written. */
async function compareLarge(copy: CopyContext, key: string): Promise<string | undefined> {
  if ((await findLogged(copy, [key])).length > 0) return undefined
  const table = await synchronizeLargeKey(copy, key).catch(async (error: unknown) => {
    if (outcomeOf(error) !== 'invalid') throw error
    // The catch-up repeats the pass, and reports the error unless a write has caused it.
    await log(copy, [key])
    return undefined
  })
  const written = [...(await findLogged(copy, [key])), ...(await findKeysWithEvents(copy, [key]))]
  return written.length === 0 ? table : undefined
}

/** Logs the keys that differ. @returns one that differs although it was not written, and its table. */
async function compareSmall(
  copy: CopyContext,
  keys: readonly string[],
  sums: Sums,
): Promise<[string, string] | undefined> {
  const targetSums = await read(copy.target, readChecksums(copy, copy.target, keys))
  const differing = new Map<string, string>()
  for (const key of keys) {
    for (const [table, atSource] of sums) {
      if (targetSums && isSameChecksum(atSource.get(key), targetSums.get(table)?.get(key))) continue
      if (!differing.has(key)) differing.set(key, table)
    }
  }
  if (differing.size === 0) return undefined
  for (const key of await findLogged(copy, [...differing.keys()])) differing.delete(key)
  if (differing.size > 0) await log(copy, [...differing.keys()])
  for (const key of await findKeysWithEvents(copy, [...differing.keys()])) differing.delete(key)
  return [...differing].at(-1)
}

/** @returns rows that differ although their key was not written. */
async function compareAll(copy: CopyContext): Promise<string | undefined> {
  let unexplained: string | undefined
  for (let after: string | undefined = ''; after !== undefined; ) {
    await copyLoggedRows(copy)
    const page: Page | undefined = await read(copy.source, readSource(copy, after))
    if (page === undefined) break
    const { keys, sums }: Page = page
    const [key, table] = sums
      ? ((await compareSmall(copy, keys, sums)) ?? [])
      : [keys[0], await compareLarge(copy, keys[0] ?? '')]
    if (table !== undefined) unexplained = `rows of the key "${key}" in ${table}`
    after = page.isLast ? undefined : keys.at(-1)
    if (after !== undefined) await copy.throttle(false)
  }
  return unexplained
}

/** @param catchUp copies what the log names. @throws {CorruptDataError} differences keep appearing. */
export async function verify(copy: CopyContext, catchUp: () => Promise<void>): Promise<void> {
  for (let round = 1; ; round++) {
    const unexplained = await compareAll(copy)
    if (unexplained === undefined) return
    if (round === roundsMax) {
      throw new CorruptDataError(
        `"${copy.source.shard.name}" and "${copy.target.shard.name}" keep differing in ${unexplained}; expected every write to go through shard(key), and to touch only that key`,
      )
    }
    await catchUp()
  }
}
