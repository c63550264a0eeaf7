/**
 * Keeps the mover from deleting a row that was updated after its last copy, by a writer that bypassed the shards. The source
 * stores a digest of each key beside its count. A key that exceeds a page has none.
 */
import { ConfigurationError } from '../../../errors.ts'
import { textOf } from '../../../primitives/join/runner.ts'
import { textHash } from '../../../services/hashing/half-sip-hash.ts'
import type { Shard, Steps } from '../../database/shard.ts'
import { columnList, type Side } from '../schema/schema.ts'
import { selectKeys } from './copy.ts'
import { keyColumns, type Layout } from './row-sql.ts'
import { checksums, measure } from './row-steps.ts'

export const digestScope = ({ scope }: Shard): string => `${scope} sums`

/** A digest fits an INT. Its other bits stand for the columns and row counts, which must be equal for a comparison. */
const sumBits = 16
const hash = textHash()

/** The rows of the keys must fit a page. */
export function* readDigests(
  side: Side,
  layout: Layout,
  keys: readonly string[],
): Steps<Map<string, number>> {
  const { dialect } = side.shard
  const { foreignKeys, firesTriggers, traits, catalog } = side.schema
  const tables = [...layout.tables.keys()].sort()
  const sharded = tables.map(dialect.quote)
  // A broadcast can cascade into rows that have left, and triggers can then change any column.
  const mayCascade = foreignKeys.some(({ parent }) => !sharded.includes(parent))
  if (firesTriggers || (mayCascade && traits.some((trait) => trait.includes(' TRIGGER '))))
    return new Map()
  const selections = tables.map((name) => {
    const { table, where, fields } = selectKeys(side, layout, name, keys)
    const isStable = (column: string) =>
      !mayCascade ||
      layout.tables.get(name)?.includes(column) ||
      !foreignKeys.some(({ child, columns }) => child === table && columns.includes(column))
    const label = dialect.keyText(keyColumns(dialect, layout, name))
    return { table, where, label, fields: fields.filter((field) => isStable(field.name)) }
  })
  const sums = yield* checksums(dialect, selections)
  const columns = hash(
    `${columnList(catalog)} ${selections.map(({ fields }) => fields.map(({ name }) => name))}`,
  ).high
  return new Map(
    keys.map((key) => {
      const own = sums.map((byKey) => byKey.get(key))
      const shape = hash(`${columns} ${own.map((one) => one?.count)}`).high
      const sum = hash(String(own.map((one) => one?.sum))).high
      return [key, (shape << sumBits) | (sum >>> (32 - sumBits))]
    }),
  )
}

function* findUpdated(
  side: Side,
  layout: Layout,
  stored: readonly (readonly [key: string, digest: number])[],
): Steps<string | undefined> {
  const keys = stored.map(([key]) => key)
  const selections = side.schema.order.map((table) => selectKeys(side, layout, table, keys))
  const half = stored.length >> 1
  if (half > 0 && (yield* measure(side.shard.dialect, selections)) > 1)
    return (
      (yield* findUpdated(side, layout, stored.slice(0, half))) ??
      (yield* findUpdated(side, layout, stored.slice(half)))
    )
  const present = yield* readDigests(side, layout, keys)
  return stored.find(([key, digest]) => {
    const now = present.get(key) ?? digest
    return now !== digest && now >> sumBits === digest >> sumBits
  })?.[0]
}

/** @throws {ConfigurationError} */
export function* requireUnchanged(
  side: Side,
  layout: Layout,
  keys: readonly string[],
): Steps<void> {
  const { shard } = side
  const { rows } = yield shard.sql(
    `SELECT shard_key, bucket FROM holdfast_shard_copied WHERE scope = ? AND shard_key IN (${keys.map(() => '?')})`,
    digestScope(shard),
    ...keys,
  )
  const stored = rows.map((row) => [textOf(row.shard_key), Number(row.bucket)] as const)
  const key = stored[0] && (yield* findUpdated(side, layout, stored))
  if (key === undefined) return
  throw new ConfigurationError(
    `"${shard.name}" has rows of the key "${key}" that were updated outside its shard(key) after the resharding copied them; repeat that update through shard(key), and delete the key's rows there`,
  )
}
