/**
 * Names that are unique in a schema. During a rebuild the live copy has them, so the objects of the next copy get a suffix.
 *
 * On Postgres the statements run unchanged, while the live objects have other names within the transaction, and the swap
 * removes the suffixes. SQLite and MySQL cannot rename these objects, so there the statements are changed and the suffix stays.
 */
import type { SqlDialect, TransactionPart } from '../../../../../core/ports/transaction.ts'
import { sqlCode } from '../../../../../core/runtime/text/sql-lexer.ts'
import {
  type ModelDefinition,
  sql,
  withoutRebuildSuffix,
  withRebuildSuffix,
} from '../checkpoint-table.ts'
import { splitScript, statementsOf } from './copies.ts'

export const quoteName = (name: unknown): string => `"${String(name).replaceAll('"', '""')}"`

const identifier = String.raw`"(?:[^"]|"")+"|\x60[^\x60]+\x60|\[[^\]]+\]|[\p{L}\d_$]+`
const named = (before: string, after = ''): RegExp =>
  new RegExp(
    String.raw`\b(?:${before})\s+(?<schema>(?:${identifier})\.)?(?<name>${identifier})${after}`,
    'dgiu',
  )
const ifExists = String.raw`(?:\s+IF(?:\s+NOT)?\s+EXISTS)?`

const renamedInText = {
  sqlite: named(String.raw`(?:CREATE|DROP)\s+(?:UNIQUE\s+)?(?:INDEX|TRIGGER)${ifExists}`),
  mysql: named(
    String.raw`(?:CONSTRAINT(?!\s+(?:FOREIGN|CHECK|PRIMARY|UNIQUE)\b)|TRIGGER)${ifExists}`,
  ),
}

/** For SQLite and MySQL. */
export function withSuffixes(dialect: SqlDialect, text: string, generation: number): string {
  const pattern = renamedInText[dialect === 'mysql' ? 'mysql' : 'sqlite']
  let result = text
  // From the end, so that a replacement does not move the positions of the other matches.
  for (const match of [...sqlCode(text, dialect, 'name').matchAll(pattern)].toReversed()) {
    const [start = 0, end = 0] = match.indices?.groups?.name ?? []
    const quotes = /^["`[]/.test(text.slice(start)) ? 1 : 0
    const name = text.slice(start + quotes, end - quotes)
    if (name.includes(`_rebuild${generation}`)) continue
    const renamed = withRebuildSuffix(name, generation)
    result = result.slice(0, start + quotes) + renamed + result.slice(end - quotes)
  }
  return result
}

const declarations = [
  ['INDEX', named(String.raw`CREATE\s+(?:UNIQUE\s+)?INDEX${ifExists}`, String.raw`\s+ON\b`)],
  ['INDEX', named('CONSTRAINT', String.raw`\s+(?:PRIMARY|UNIQUE|EXCLUDE)\b`)],
  ['SEQUENCE', named(String.raw`CREATE\s+SEQUENCE(?!\s+IF\b)`)],
  ['STATISTICS', named(String.raw`CREATE\s+STATISTICS${ifExists}`)],
  ['TYPE', named(String.raw`CREATE\s+(?:TYPE|DOMAIN)`)],
] as const

interface Declared {
  readonly kind: (typeof declarations)[number][0]
  /** Empty, or with its dot. */
  readonly schema: string
  readonly name: string
}

function findDeclared(text: string): readonly Declared[] {
  const code = sqlCode(text, 'postgres', 'name')
  return declarations.flatMap(([kind, pattern]) =>
    [...code.matchAll(pattern)].map(({ groups: { schema = '', name = '' } = {} }) => ({
      kind,
      schema,
      name: name.startsWith('"')
        ? name.slice(1, -1).replaceAll('""', '"')
        : name.replace(/[A-Z]/g, (letter) => letter.toLowerCase()),
    })),
  )
}

const qualified = ({ schema, name }: Declared): string => schema + quoteName(name)

function* exists(object: Declared): TransactionPart<boolean> {
  if (object.kind === 'STATISTICS') {
    const text =
      'SELECT 1 FROM pg_statistic_ext WHERE stxname = ? AND pg_statistics_obj_is_visible(oid)'
    return (yield sql(text, object.name)).rows.length > 0
  }
  const lookup = object.kind === 'TYPE' ? 'to_regtype' : 'to_regclass'
  return (yield sql(`SELECT 1 WHERE ${lookup}(?) IS NOT NULL`, qualified(object))).rows.length > 0
}

const rename = (object: Declared, name: string) =>
  sql(`ALTER ${object.kind} ${qualified(object)} RENAME TO ${quoteName(name)}`)

const typeDefinition = `SELECT concat_ws('|', typtype, format_type(typbasetype, typtypmod), typnotnull, typdefault,
    ARRAY(SELECT enumlabel FROM pg_enum WHERE enumtypid = t.oid ORDER BY enumsortorder),
    ARRAY(SELECT attname || ' ' || format_type(atttypid, atttypmod) FROM pg_attribute
      WHERE attrelid = typrelid AND NOT attisdropped ORDER BY attnum),
    ARRAY(SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE contypid = t.oid ORDER BY 1),
    ARRAY(SELECT rngsubtype FROM pg_range WHERE rngtypid = t.oid)) AS definition
  FROM pg_type t WHERE oid = to_regtype(?)`

function* isSameType(one: Declared, other: Declared): TransactionPart<boolean> {
  const [first] = (yield sql(typeDefinition, qualified(one))).rows
  const [second] = (yield sql(typeDefinition, qualified(other))).rows
  return first?.definition === second?.definition
}

/**
 * Creates the tables of the next copy. On Postgres this takes three steps in one transaction:
 *
 * 1. Live objects whose names the statements declare are renamed out of the way (`displace`).
 * 2. The user's statements run.
 * 3. The new objects get the rebuild's suffix, and the live ones get their names back.
 */
export function* createBesideLive(
  model: ModelDefinition,
  generation: number,
): TransactionPart<void> {
  const texts = statementsOf(model, { role: 'next', generation })
  if (model.dialect !== 'postgres') {
    for (const text of texts) yield sql(withSuffixes(model.dialect, text, generation))
    return
  }
  const ownsSequences = texts.some((text) => /\bOWNED\s+BY\b/i.test(sqlCode(text, 'postgres')))
  /** From each declared object to the live one of that name, under its temporary name. */
  const displaced = new Map<Declared, Declared>()
  function* displace(object: Declared): TransactionPart<void> {
    const isDone = [...displaced.keys()].some((other) => qualified(other) === qualified(object))
    if (isDone || !(yield* exists(object))) return
    const name = withRebuildSuffix(`live${displaced.size}_${object.name}`, generation)
    yield rename(object, name)
    displaced.set(object, { ...object, name })
  }
  // A statement may drop an index before another creates it.
  for (const object of texts.flatMap(findDeclared)) {
    const isShared = object.kind === 'SEQUENCE' && !ownsSequences
    if (object.kind !== 'TYPE' && !isShared) yield* displace(object)
  }
  for (const text of texts.flatMap((script) => splitScript(model, script))) {
    const type = findDeclared(text).find(({ kind }) => kind === 'TYPE')
    if (type !== undefined) yield* displace(type)
    yield sql(sharingObjects(text))
    if (type === undefined) continue
    const live = displaced.get(type)
    if (live === undefined || !(yield* isSameType(type, live))) continue
    // The copies share an unchanged type, so that casts in `apply` fit both.
    yield sql(`DROP TYPE ${qualified(type)}`)
    yield rename(live, type.name)
    displaced.delete(type)
  }
  for (const [object, live] of displaced) {
    if (yield* exists(object)) yield rename(object, withRebuildSuffix(object.name, generation))
    yield rename(live, object.name)
  }
}

/** `apply` and triggers use functions and sequences by name, so both copies share those that belong to no table. */
function sharingObjects(text: string): string {
  const match = /^\s*CREATE\s+(FUNCTION|PROCEDURE|SEQUENCE(?!\s+IF\b))\b/i.exec(
    sqlCode(text, 'postgres'),
  )
  if (match === null) return text
  const [start, kind = ''] = match
  const verb = /^s/i.test(kind) ? `CREATE ${kind} IF NOT EXISTS` : `CREATE OR REPLACE ${kind}`
  return verb + text.slice(start.length)
}

/** Indexes, which include the constraints that have one, and owned sequences. */
const relationsOfTable = `SELECT 'INDEX' AS kind, relname::text AS name FROM pg_class
    WHERE oid IN (SELECT indexrelid FROM pg_index WHERE indrelid = to_regclass(?))
  UNION ALL SELECT 'SEQUENCE', relname::text FROM pg_class WHERE relkind = 'S' AND oid IN
    (SELECT objid FROM pg_depend WHERE classid = 'pg_class'::regclass AND refobjid = to_regclass(?))`

/** After the swap. A name that something else still has keeps its suffix. */
export function* restoreNames(model: ModelDefinition, generation: number): TransactionPart<void> {
  if (model.dialect !== 'postgres') return
  // A type may use earlier ones, so it goes first.
  const declared = statementsOf(model, { role: 'next', generation }).flatMap(findDeclared)
  for (const object of declared.toReversed()) {
    const plain = { ...object, name: withoutRebuildSuffix(object.name) }
    const name =
      plain.name === object.name ? withRebuildSuffix(plain.name, generation) : object.name
    yield* restore({ ...object, name }, plain)
  }
  for (const table of Object.keys(model.tables)) {
    for (const row of (yield sql(relationsOfTable, table, table)).rows) {
      const built = { kind: row.kind as Declared['kind'], schema: '', name: String(row.name) }
      yield* restore(built, { ...built, name: withoutRebuildSuffix(built.name) })
    }
  }
}

/** Gives an object its plain name. A former type of that name is dropped first, unless something still uses it. */
function* restore(built: Declared, plain: Declared): TransactionPart<void> {
  if (built.name === plain.name || !(yield* exists(built))) return
  if (yield* exists(plain)) {
    if (plain.kind !== 'TYPE') return
    const users = `SELECT 1 FROM pg_depend, pg_type t WHERE t.oid = to_regtype(?)
      AND refobjid IN (t.oid, t.typarray) AND deptype = 'n' AND classid <> 'pg_constraint'::regclass`
    if ((yield sql(users, qualified(plain))).rows.length > 0) return
    yield sql(`DROP TYPE ${qualified(plain)}`)
  }
  yield rename(built, plain.name)
}
