/**
 * The journal of schema changes. Each database keeps its own, in rows of `holdfast_shard` under other scopes.
 *
 *   head        the last change that this database has, and its progress in the next
 *   pending N   all of change N, from before it takes effect anywhere until every database has it
 *   log N       its DDL, for databases that are added later
 *   staged      the `names` of the history that `migrate(sql, { database })` has run here
 *   file …      how many parts of one SQL text have been applied
 */
import { FormatTooNewError } from '../../../core/errors/errors.ts'
import { textOf } from '../../../core/sql/join/runner.ts'
import { runSteps, type Shard, type Steps } from '../database/shard.ts'

/** A physical statement. */
export interface Step {
  readonly text: string
  readonly values?: readonly unknown[]
  /** Names and SQL literals. The log keeps only those that DDL needs to succeed. */
  readonly settings?: readonly (readonly [string, string])[] | undefined
  readonly only?: string | undefined
  readonly except?: string | undefined
  readonly table?: string | undefined
  readonly index?: string | undefined
  /** In the history, it concerns only tables that are not sharded. The other databases may lack a role or a type for it. */
  readonly isOptional?: true | undefined
}

/** The state of the migrations that build empty databases, until nothing is left to do for their end. */
export interface History {
  /** The database that has all rows. */
  readonly home: string
  /** Includes the tables and views that they have created and that are neither sharded nor broadcast. */
  readonly names: readonly string[]
  /** The rows are in their shards, but the other databases still have these tables. */
  readonly isEnded?: true
}

export interface Change {
  readonly position: number
  /** Whether each database applies it in one transaction. */
  readonly isAtomic: boolean
  /** Whether none of the tables existed before. */
  readonly isFromEmpty: boolean
  readonly databases: readonly string[]
  readonly steps: readonly Step[]
  readonly history?: History | undefined
  readonly file?: { readonly key: string; readonly parts: number } | undefined
}

export interface Head {
  readonly position: number
  readonly step?: number
  /** The schema before that step, while it may be running. */
  readonly before?: string
}

interface Records {
  head: Head
  staged: readonly string[]
  [change: `${'pending' | 'log'} ${number}`]: Change
  [file: `file ${string}`]: number
}

const loggedSettings = ['foreign_key_checks', 'check_function_bodies']

/** Fits MySQL's TEXT, because the JSON is ASCII. */
const chunkLength = 60_000

export const stepsFor = (steps: readonly Step[], { name }: Shard): Step[] =>
  steps.filter(({ only = name, except }) => only === name && except !== name)

/** Tags the parameters that JSON would change. */
function replacer(this: Record<string, unknown>, key: string, value: unknown): unknown {
  const original = this[key]
  // pg converts a parameter or an element of an array, but not a field of a document.
  if (typeof Object(original).toPostgres === 'function' && Array.isArray(this)) {
    const converted: unknown = Object(original).toPostgres(String)
    return replacer.call({ converted }, 'converted', converted)
  }
  if (original instanceof Date) return { holdfastDate: original.toJSON() }
  if (original instanceof Uint8Array) return { holdfastBytes: [...original] }
  const hasNoJson =
    typeof value === 'bigint' || (typeof value === 'number' && !Number.isFinite(value))
  return hasNoJson ? String(value) : value
}

function reviver(_: string, value: unknown): unknown {
  const { holdfastDate, holdfastBytes } = Object(value)
  if (holdfastDate) return new Date(holdfastDate)
  return holdfastBytes ? Buffer.from(holdfastBytes) : value
}

const scopeOf = ({ scope }: Shard, key: string, chunk: number) => `${scope} ${key} ${chunk}`

function* recordSteps<Key extends keyof Records>(
  shard: Shard,
  key: Key,
): Steps<Records[Key] | undefined> {
  let text = ''
  // The last chunk is shorter than the others, if need be empty.
  for (let chunk = 0; text.length === chunk * chunkLength; chunk++) {
    const select = 'SELECT version, scanned FROM holdfast_shard WHERE scope = ?'
    const [row] = (yield shard.sql(select, scopeOf(shard, key, chunk))).rows
    if (row === undefined) return undefined
    if (Number(row.version) !== 1)
      throw new FormatTooNewError(
        `the migration journal in "${shard.name}" has format ${row.version}; expected 1`,
      )
    text += textOf(row.scanned)
  }
  return JSON.parse(text, reviver)
}

export const readRecord = async <Key extends keyof Records>(
  shard: Shard,
  key: Key,
): Promise<Records[Key] | undefined> =>
  runSteps(
    { ...shard.dialect, run: (_, statement) => shard.run(statement) },
    undefined,
    recordSteps(shard, key),
  )

/** Returns the last change that this database has, from inside a transaction. */
export function* readPosition(shard: Shard): Steps<number> {
  return (yield* recordSteps(shard, 'head'))?.position ?? 0
}

export async function findRecord<Key extends keyof Records>(
  shards: readonly Shard[],
  key: Key,
): Promise<Records[Key] | undefined> {
  for (const shard of shards) {
    const record = await readRecord(shard, key)
    if (record !== undefined) return record
  }
  return undefined
}

/** Writes the first chunk last, so a new record appears at once. Those that are replaced have one chunk. */
export async function writeRecord<Key extends keyof Records>(
  shard: Shard,
  key: Key,
  value: Records[Key],
): Promise<void> {
  const text = JSON.stringify(value, replacer).replace(
    /[^ -~]/g,
    (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`,
  )
  const into =
    "INTO holdfast_shard (scope, name, placement, version, scanned) VALUES (?, '', '', 1, ?)"
  const upsert =
    shard.dialect.name === 'mysql'
      ? `REPLACE ${into}`
      : `INSERT ${into} ON CONFLICT (scope) DO UPDATE SET scanned = excluded.scanned`
  for (let chunk = Math.floor(text.length / chunkLength); chunk >= 0; chunk--)
    await shard.run(
      shard.sql(
        upsert,
        scopeOf(shard, key, chunk),
        text.slice(chunk * chunkLength, (chunk + 1) * chunkLength),
      ),
    )
}

export async function deletePending(shard: Shard, position: number): Promise<void> {
  const remove = (chunk: number) =>
    shard.sql(
      'DELETE FROM holdfast_shard WHERE scope = ?',
      scopeOf(shard, `pending ${position}`, chunk),
    )
  for (let chunk = 0; ; chunk++) {
    const { changed } = await shard.run(remove(chunk))
    if (changed === 0) return
  }
}

export async function recordApplied(shard: Shard, change: Change): Promise<void> {
  const { position, steps, file } = change
  await writeRecord(shard, `log ${position}`, {
    ...change,
    steps: steps
      .filter(({ only }) => only === undefined)
      .map((step) => ({
        ...step,
        settings: step.settings?.filter(([name]) => loggedSettings.includes(name)),
      })),
  })
  if (file) await writeRecord(shard, `file ${file.key}`, file.parts)
  await writeRecord(shard, 'head', { position })
}
