/**
 * The form in which a statement is sent: with the installed names of functions, qualified by the schema, prepared or
 * not, and with the transaction settings that the session lacks.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { toHex } from '../../../core/runtime/bytes.ts'
import {
  type InstalledNames,
  installedNames,
  withInstalledNames,
} from '../../../core/runtime/migrations/sql-routines.ts'
import { routinesOf } from '../../../core/runtime/migrations/sql-schema.ts'
import { mapSqlCode } from '../../../core/runtime/text/sql-lexer.ts'
import { inSchema } from '../../../core/runtime/text/sql-schema-names.ts'
import { postgresJobSchema } from '../jobs/schema.ts'
import { cacheSchema, postgresStoreSchema, searchSchema } from '../server/schema.ts'
import type { LocalSetting, Statement } from './sessions.ts'

export type PostgresValue = string | number | bigint | boolean | null | Uint8Array
export type PostgresArgument = PostgresValue | readonly (string | number | bigint | null)[]

/** What the driver knows about the sessions in which its statements run. */
export interface SessionTraits {
  /** `false` behind a pooler that gives each transaction another session. */
  isPrepared: boolean
  /** The default isolation level is above READ COMMITTED, where most contended statements fail. */
  setsIsolation: boolean
  /** `synchronous_commit` is off by default. */
  setsDurability: boolean
  /** Commits may wait for a standby. */
  hasSynchronousStandby: boolean
}

export type BuildStatement = (text: string, values?: readonly PostgresArgument[]) => Statement

const outsideTransaction = /^\s*(create (unique )?index concurrently|vacuum)\b/i

const readCommitted: LocalSetting = {
  text: 'set transaction isolation level read committed',
  pipelined: "set transaction_isolation = 'read committed'",
}
const durableCommit: LocalSetting = {
  text: 'set local synchronous_commit = on',
  pipelined: "select set_config('synchronous_commit', 'on', true)",
}

export function createStatementBuilder(
  traits: SessionTraits,
  schema: string | undefined,
): BuildStatement {
  const cache = new Map<string, { readonly text: string; readonly name: string }>()
  return (source, values) => {
    const settings = [
      ...(traits.setsIsolation ? [readCommitted] : []),
      ...(traits.setsDurability ? [durableCommit] : []),
    ]
    if (settings.length > 0 && outsideTransaction.test(source)) settings.length = 0
    const prefix = settings.map(({ text }) => `${text}; `).join('')
    if (values === undefined) return { text: prefix + inSchema(source, schema) }
    let form = cache.get(source)
    if (form === undefined) {
      const text = inSchema(withInstalledNames(source, routineNames), schema)
      form = { text, name: `holdfast_${digest(text)}` }
      cache.set(source, form)
    }
    const { text, name } = form
    const encoded = values.map(encodeArgument)
    if (settings.length > 0 && values.length === 0) return { text: prefix + text }
    if (settings.length > 0) return { text, values: encoded, settings }
    return traits.isPrepared ? { text, name, values: encoded } : { text, values: encoded }
  }
}

/** Encodes an array in Postgres's text form, which both clients pass on unchanged. */
function encodeArgument(value: PostgresArgument): unknown {
  if (typeof value === 'bigint') return String(value)
  if (!Array.isArray(value)) return value
  const items = value.map((item) => (item === null ? 'NULL' : quoteItem(String(item))))
  return `{${items.join()}}`
}

/** Arrays escape quotes and backslashes as JSON does, and nothing else. The native encoder is much faster than a replacement. */
function quoteItem(text: string): string {
  const isLikeJson = !/[^ -\uffff]/.test(text) && text.isWellFormed()
  return isLikeJson ? JSON.stringify(text) : `"${text.replaceAll(/["\\]/g, '\\$&')}"`
}

/** Not for the user's values, which `pg_stat_activity` and the server's log would show. */
export const withLiterals = (text: string, values: readonly unknown[]): string =>
  mapSqlCode(text, 'postgres', (code) =>
    code.replaceAll(
      /(?<![\w$])\$(\d+)/g,
      (_, number: string) => ` ${toLiteral(values[Number(number) - 1])}`,
    ),
  )

/** The literal is untyped, like a parameter. `E''` means the same whatever `standard_conforming_strings` is. */
function toLiteral(value: unknown): string {
  if (value === null || value === undefined) return 'null'
  const text = value instanceof Uint8Array ? `\\x${toHex(value)}` : String(value)
  if (text.includes('\0')) {
    throw new InvalidArgumentError('a value contains U+0000, which Postgres cannot store')
  }
  return `E'${text.replaceAll(/['\\]/g, '$&$&')}'`
}

/** FNV-1a, 64 bits: the same text has the same name, also through a pooler that all processes share. */
export function digest(text: string): string {
  let hash = 0xcbf29ce484222325n
  for (const byte of new TextEncoder().encode(text)) {
    hash = BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n)
  }
  return hash.toString(16)
}

const schemas = [postgresStoreSchema, searchSchema, cacheSchema, postgresJobSchema]

/** The names under which the driver's functions are installed. Statements use those of the files in `../routines`. */
export const routineNames: InstalledNames = installedNames(
  schemas.flatMap((schema) => routinesOf(schema, 'postgres')),
)
