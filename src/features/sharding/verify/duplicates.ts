/**
 * Finds values of a primary key or unique index that two physical tables share. Each page of a table is looked up in the tables
 * after it, so the database's own expressions, collations and operators decide what is equal.
 */

import { textOf } from '../../../core/sql/join/runner.ts'
import type { Row } from '../database/dialects.ts'
import { joinBalanced, tupleSql } from '../database/literals.ts'
import { queryEach } from '../database/shard.ts'
import { matchSql } from '../routing/writes/unique/clashes.ts'
import { batchesOf, evaluatedValue, literalOutputSql } from '../routing/writes/unique/entries.ts'
import type { Value } from '../routing/writes/unique/values.ts'
import { type DataFinding, Tally } from './finding.ts'
import type { IndexShape } from './indexes.ts'
import {
  cursorOf,
  fieldsOf,
  labelSql,
  pagesOf,
  pause,
  physicalTables,
  read,
  type Scan,
  type Source,
} from './scan.ts'

const lookupsMax = 1_000
/** A value that moves between shards can be seen in both. A duplicate must show in both again this often. */
const confirmations = 5
const confirmationGapMs = 20

interface Search extends Scan {
  readonly index: IndexShape
}

/** Some rows of a physical table. */
interface Rows {
  readonly source: Source
  readonly physical: string
  readonly where: string
}

interface Entry {
  readonly values: readonly Value[]
  readonly label: string
}

/** The outputs of the index's elements, each with the way to read it. */
function outputsOf({ index }: Search, { source, physical }: Rows) {
  const { dialect } = source.shard
  const isPostgres = dialect.name === 'postgres'
  const asWritten = (output: string | null): Value => {
    const text = output ?? 'NULL'
    return { sql: [text], isNull: text === 'NULL', text }
  }
  return index.elements.map(({ sql, column }) => {
    const fields = isPostgres ? [] : fieldsOf(source, physical, [column])
    if (fields.length > 0) return { sql: tupleSql(dialect, fields), toValue: asWritten }
    if (dialect.name === 'sqlite') return { sql: `quote(${sql})`, toValue: asWritten }
    const toValue = (output: string | null) => evaluatedValue(isPostgres, output)
    return { sql: literalOutputSql(isPostgres, sql), toValue }
  })
}

/** The index entries in tables of one database, by one query. */
async function readEntries(search: Search, all: readonly Rows[]): Promise<Entry[][]> {
  const { index } = search
  const [first] = all
  if (first === undefined) return []
  const { shard } = first.source
  const outputs = outputsOf(search, first)
  const label = labelSql(
    shard.dialect,
    index.elements.map(({ sql }) => sql),
  )
  const selects = all.map(
    ({
      physical,
      where,
    }) => `SELECT ${outputs.map(({ sql }, at) => `${sql} AS holdfast_${at}`)}, ${label} AS holdfast_label
      FROM ${shard.dialect.quote(physical)} WHERE (${index.condition?.sql ?? '1 = 1'}) AND ${where}`,
  )
  const toEntry = (row: Row): Entry => ({
    values: outputs.map(({ toValue }, at) => {
      const output = row[`holdfast_${at}`]
      return toValue(output === null ? null : textOf(output))
    }),
    label: textOf(row.holdfast_label),
  })
  const mayConflict = ({ values }: Entry) =>
    index.areNullsEqual || !values.some(({ isNull }) => isNull)
  return (await read(search, shard, queryEach(selects))).map((rows) =>
    rows.map(toEntry).filter(mayConflict),
  )
}

/** Narrows the rows to those that conflict with one of the entries. */
function conflicting({ index }: Search, rows: Rows, entries: readonly Entry[]): Rows {
  const { dialect } = rows.source.shard
  const [element] = index.elements
  const isList =
    index.elements.length === 1 && !element?.prefix && !index.isExclusion && !index.areNullsEqual
  const test = isList
    ? `(${element?.sql}) IN (${entries.map(({ values }) => values[0]?.text)})`
    : joinBalanced(
        entries.map((entry) => matchSql(dialect, index, entry).join('')),
        'OR',
      )
  return { ...rows, where: `${rows.where} AND ${test}` }
}

/** @returns the entries of the page that keep conflicting with rows of the rival. */
async function confirm(
  search: Search,
  page: Rows,
  rival: Rows,
  seen: readonly Entry[],
): Promise<readonly Entry[]> {
  const lookUp = async (rows: Rows, entries: readonly Entry[]) =>
    entries.length === 0
      ? []
      : (await readEntries(search, [conflicting(search, rows, entries)])).flat()
  let own = await lookUp(page, seen)
  for (let round = 1; round < confirmations && own.length > 0; round++) {
    await pause(search, round * confirmationGapMs)
    own = await lookUp(page, await lookUp(rival, own))
  }
  return own
}

/** The tables after this one that can have its values. Rows that are equal in a key are in one place, or are misplaced. */
function rivalsOf(
  { set, index }: Search,
  sources: readonly Source[],
  table: string,
  own: Rows,
): Rows[][] {
  const covers = (key: readonly string[] = []) =>
    key.every((name) => index.elements.some(({ column }) => column === name))
  const names = covers(set.tableShards.get(table)?.keys)
    ? [own.physical]
    : physicalTables(set, table)
  const later = covers(set.logicalTables.get(table))
    ? []
    : sources.slice(sources.indexOf(own.source) + 1)
  return [own.source, ...later].map((source) =>
    names
      .slice(source === own.source ? names.indexOf(own.physical) + 1 : 0)
      .map((physical) => ({ source, physical, where: '1 = 1' })),
  )
}

async function findRepeated(search: Search, sources: readonly Source[], table: string) {
  const tally = new Tally()
  const databases = new Set<string>()

  async function lookUpPage(page: Rows, rivals: readonly Rows[][]): Promise<void> {
    const repeated = new Map<string, Entry>()
    for (const entries of batchesOf((await readEntries(search, [page])).flat(), lookupsMax)) {
      for (const tables of rivals) {
        const found = await readEntries(
          search,
          tables.map((rival) => conflicting(search, rival, entries)),
        )
        for (const [at, rival] of tables.entries()) {
          for (const entry of await confirm(search, page, rival, found[at] ?? [])) {
            repeated.set(String(entry.values.map(({ text }) => text)), entry)
            databases.add(page.source.shard.name).add(rival.source.shard.name)
          }
        }
      }
    }
    for (const { label } of repeated.values()) tally.add(label)
  }

  for (const source of sources) {
    for (const physical of physicalTables(search.set, table)) {
      const rivals = rivalsOf(search, sources, table, { source, physical, where: '' })
      if (rivals.flat().length === 0) continue
      const { shard } = source
      const fields = fieldsOf(
        source,
        physical,
        search.index.elements.map(({ column }) => column),
      )
      const whole = { table: shard.dialect.quote(physical), fields, where: '1 = 1' }
      const cursor = cursorOf(search, source, table, physical)
      for await (const { where } of pagesOf(search, shard, whole, cursor, lookupsMax))
        await lookUpPage({ source, physical, where }, rivals)
    }
  }
  return { tally, databases: [...databases].sort() }
}

/** @param sources the databases that hold buckets. */
export async function findDuplicates(
  scan: Scan,
  sources: readonly Source[],
  table: string,
): Promise<DataFinding[]> {
  const [first] = sources
  // An index that one database has lost still says which values must differ.
  const all = sources.flatMap(({ indexes }) => indexes.get(table) ?? [])
  const distinct = new Map(
    all.map((index) => [
      JSON.stringify([index.elements, index.condition, index.areNullsEqual]),
      index,
    ]),
  )
  const findings: DataFinding[] = []
  for (const index of distinct.values()) {
    const search = { ...scan, index }
    const physical = physicalTables(scan.set, table)[0] ?? table
    if (
      !first ||
      rivalsOf(search, sources, table, { source: first, physical, where: '' }).flat().length === 0
    )
      continue
    const kind = index.isExclusion ? 'exclusion constraint' : 'unique index'
    const subject = `the ${index.isPrimary ? 'primary key' : kind} of ${table} (${index.elements.map(({ label }) => label).join(', ')})`
    if (!index.isComputable) {
      findings.push({
        kind: 'unverified',
        table,
        databases: sources.map(({ shard }) => shard.name),
        count: 0,
        examples: [],
        problem: `${subject} is not made of single values of columns, so it cannot be compared across shards`,
        remedy:
          'Add the shard key and table key to it, or keep its values in a column of their own',
      })
      continue
    }
    const { tally, databases } = await findRepeated(search, sources, table)
    findings.push(
      ...tally.findings({
        kind: 'duplicate',
        table,
        databases,
        problem: `rows in different shards conflict in ${subject}`,
        remedy:
          'Change or delete all but one row of each value, and name its shard key in that statement',
      }),
    )
  }
  return findings
}
