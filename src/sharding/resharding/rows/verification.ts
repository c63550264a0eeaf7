/**
 * The proof before a switch: source and target have the same count and checksum for each key and table. A key that is
 * in the change log may differ, because it is copied and compared again. Any other difference comes from a write that
 * bypassed `shard(key)`, or from a trigger at the target. It is repaired, and everything is compared once more.
 */
import { CorruptDataError } from '../../../errors.ts'
import { logKeys } from '../../database/ownership.ts'
import type { Steps } from '../../database/shard.ts'
import type { Side } from '../schema/schema.ts'
import { type CopyContext, pageKeysMax, read, selectKeys } from './copy.ts'
import { passOverKey } from './large-key.ts'
import { findLooseKeys, requireSameKey } from './references.ts'
import { fitKeysToPage } from './row-copy.ts'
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
  readonly bucketOf: ReadonlyMap<string, number>
  /** `undefined` if the page has a single key whose rows exceed the page size. */
  readonly sums: Sums | undefined
  readonly isLast: boolean
}

function* readSource(copy: CopyContext, after: string): Steps<Page | undefined> {
  const { source, buckets } = copy
  const { rows } = yield source.shard.sql(
    `SELECT shard_key, bucket FROM holdfast_shard_copied WHERE scope = ? AND bucket IN (${buckets}) AND shard_key > ?
     ORDER BY shard_key LIMIT ${pageKeysMax}`,
    source.shard.scope,
    after,
  )
  if (rows.length === 0) return undefined
  const bucketOf = new Map<string, number>(
    rows.map((row) => [String(row.shard_key), Number(row.bucket)]),
  )
  const { keys, isLarge } = yield* fitKeysToPage(copy, [...bucketOf.keys()])
  for (const end of ['referring', 'referred'] as const)
    yield* requireSameKey(source, copy, findLooseKeys(source, copy), end, keys)
  const isLast = rows.length < pageKeysMax && keys.length === rows.length
  return {
    keys,
    bucketOf,
    isLast,
    sums: isLarge ? undefined : yield* readChecksums(copy, source, keys),
  }
}

/** Logs the keys that differ. @returns one that differs although it was not in the log. */
async function compareAll(copy: CopyContext): Promise<string | undefined> {
  const { source, target, buckets } = copy
  const { sql, scope } = source.shard
  let unexplained: string | undefined
  for (let after: string | undefined = ''; after !== undefined; ) {
    const page: Page | undefined = await read(source, readSource(copy, after))
    if (page === undefined) break
    const { keys, bucketOf, sums }: Page = page
    const targetSums = sums && (await read(target, readChecksums(copy, target, keys)))
    const differing = new Map<string, string>()
    for (const key of keys) {
      const table = sums
        ? [...sums].find(
            ([name, sourceSums]) =>
              !targetSums || !isSameChecksum(sourceSums.get(key), targetSums.get(name)?.get(key)),
          )?.[0]
        : await passOverKey(copy, key, 'compare')
      if (table !== undefined) differing.set(key, table)
    }
    if (differing.size > 0) {
      const text = `SELECT DISTINCT shard_key FROM holdfast_shard_change
        WHERE scope = ? AND bucket IN (${buckets}) AND shard_key IN (${[...differing].map(() => '?')})`
      const logged = await source.shard.run(sql(text, scope, ...differing.keys()))
      for (const row of logged.rows) differing.delete(String(row.shard_key))
    }
    for (const [key, table] of differing) unexplained = `rows of the key "${key}" in ${table}`
    if (differing.size > 0)
      await source.shard.write(
        log(copy, new Map([...bucketOf].filter(([key]) => differing.has(key)))),
      )
    after = page.isLast ? undefined : keys.at(-1)
    if (after !== undefined) await copy.throttle(false)
  }
  return unexplained
}

function* log({ source }: CopyContext, keys: ReadonlyMap<string, number>): Steps<void> {
  yield logKeys(source.shard, 'change', keys)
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
