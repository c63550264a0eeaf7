/**
 * Table shards: one logical table is several physical tables in each database. Resharding and the shard map see only the
 * physical ones, so a row keeps its table when its bucket moves.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { shownValue } from '../../../core/options/arguments.ts'
import { textHash } from '../../services/hashing/half-sip-hash.ts'
import { type CanonicalKey, canonicalKey, type KeyKind, keyText } from './shard-key.ts'

export interface TableShardsOptions {
  /** The number of tables in each database. 1 to 256. Another count needs new tables. */
  readonly count: number
  /**
   * The columns that choose the table.
   * @defaultValue the shard key
   */
  readonly key?: string | readonly string[]
  /**
   * Maps a table key to an index below `count`. `'modulo'` is `key % count`. A function gets a number, a bigint beyond
   * 2^53, or a string; for several columns, an array of these. It must always give the same index for a key.
   * @defaultValue 'hash'
   */
  readonly by?: 'hash' | 'modulo' | ((key: never) => number)
  /**
   * The name of each table.
   * @defaultValue `orders_0`, `orders_1` and so on, for the table `orders`
   */
  readonly name?: (index: number) => string
}

export interface TableShards {
  readonly table: string
  readonly names: readonly string[]
  /** The name that one more table would have. */
  readonly nextName: string | undefined
  readonly keys: readonly string[]
  readonly by: NonNullable<TableShardsOptions['by']>
  /** The position of each column of the table key in the shard key, or `undefined` if one is not part of it. */
  readonly inShardKey: readonly number[] | undefined
}

/** What the shard map keeps of a definition. */
export interface StoredTableShards {
  readonly table: string
  readonly names: readonly string[]
  readonly kinds: readonly KeyKind[]
  readonly rule: string
}

const hash = textHash()
const integerForm = /^-?\d+$/

/** Equal for values that a column of any type takes for equal, so the hash needs no catalog. */
const hashedPart = (part: string | bigint): string | bigint =>
  integerForm.test(String(part)) ? BigInt(part) : String(part).toLowerCase()

const plainPart = (part: string | bigint): string | number | bigint =>
  typeof part === 'bigint' && Number.isSafeInteger(Number(part)) ? Number(part) : part

/** @throws {InvalidArgumentError} */
export function tableIndex({ table, names, by }: TableShards, key: CanonicalKey): number {
  // The prefix makes it independent of the bucket, which is a hash of the same key.
  if (by === 'hash') return hash(`table ${keyText(key.map(hashedPart))}`).high % names.length
  if (by === 'modulo') {
    const [part = ''] = key
    const count = BigInt(names.length)
    if (integerForm.test(String(part))) return Number(((BigInt(part) % count) + count) % count)
    throw new InvalidArgumentError(
      `table key of ${table} is ${shownValue(part)}; expected a whole number, for "modulo"`,
    )
  }
  const parts = key.map(plainPart)
  const subject = `the function "by" of ${table}`
  let index: unknown
  try {
    index = by((parts.length === 1 ? parts[0] : parts) as never)
  } catch (cause) {
    throw new InvalidArgumentError(`${subject} failed for the key "${keyText(key)}"`, { cause })
  }
  const position = typeof index === 'bigint' ? Number(index) : index
  if (typeof position === 'number' && names[position] !== undefined) return position
  throw new InvalidArgumentError(
    `${subject} gave ${shownValue(index)} for the key "${keyText(key)}"; expected 0 to ${names.length - 1}`,
  )
}

/** @param kinds of the table key, once the shards are open. @throws {InvalidArgumentError} */
export function tableName(
  shards: TableShards,
  kinds: readonly KeyKind[] | undefined,
  key: unknown,
): string {
  if (kinds === undefined && typeof shards.by === 'function') {
    throw new InvalidArgumentError(
      `the type of the table key of ${shards.table} is not known yet; call table() inside the transaction, or after node.start()`,
    )
  }
  const canonical = canonicalKey(key, kinds ?? shards.keys.map(() => 'text'), 'table key')
  return shards.names[tableIndex(shards, canonical)] ?? ''
}

function sampleKey(kind: KeyKind, at: number): string | bigint {
  const { high, low } = hash(`sample ${at}`)
  const digits = `${high}${low}`.slice(0, 1 + (at % 15))
  const hex = [high, low, low, high].map((word) => word.toString(16).padStart(8, '0')).join('')
  const uuid = hex.replace(/(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-')
  const twoDigits = (number: number): string => String(number).padStart(2, '0')
  const date = `${2000 + (high % 50)}-${twoDigits(1 + (low % 12))}-${twoDigits(1 + (at % 28))}`
  const text = [digits, high.toString(36), uuid, date][at % 4] ?? ''
  return { integer: BigInt(digits), uuid, date, text, lowercase: text }[kind]
}

/** Fingerprints a function by its results for fixed keys, because a bundler or a formatter changes its text. */
export function describeRule(shards: TableShards, kinds: readonly KeyKind[]): string {
  const { names, keys, by } = shards
  const head = `${names.length} tables (${names[0]} to ${names.at(-1)}) by`
  if (typeof by === 'string') return `${head} ${by} of ${keys}`
  const results = Array.from({ length: 256 }, (_, at) => {
    try {
      return tableIndex(
        shards,
        kinds.map((kind, part) => sampleKey(kind, at + 257 * part)),
      )
    } catch {
      return 'rejected'
    }
  })
  return `${head} the function ${hash(results.join()).high.toString(16)} of ${keys}`
}
