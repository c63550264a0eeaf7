/**
 * The rules for sequences and AUTO_INCREMENT. Each database counts by itself. A resharding advances the target's counters, so the
 * numbers of one key keep growing. Numbers that must be unique across keys also need an offset for each database.
 */

import type { Definition } from '../definition.ts'
import { type Counter, type CounterPair, rangeMin, rivalCounters } from '../guard/uniqueness.ts'
import { groupBy } from '../sql/list.ts'
import type { SchemaCatalog } from './catalog/catalog.ts'
import { sequenceUses } from './code/draws.ts'
import type { SchemaGraph } from './code/walk.ts'
import { findingId, fold, logicalObjectName, type SchemaFinding } from './finding.ts'
import { hasGeneratedId, spreadIndexes } from './unique-findings.ts'

interface UniqueCounter extends Counter {
  readonly logical: string
  readonly text: string
}

/** The most databases that shards can have. */
const offsetsMin = 64
/** Allows for the ids that are drawn before the remedy is applied. */
const spareIds = 64_000n

/** The counters whose numbers must differ between shards. */
export function uniqueCounters(
  definition: Definition,
  catalog: SchemaCatalog,
  graph: SchemaGraph,
): UniqueCounter[] {
  const indexes = spreadIndexes(definition, catalog, graph)
  const uses = sequenceUses(graph)
  return catalog.allCounters.flatMap((counter) => {
    const { table, column, isIndirect } = counter
    const index = indexes.find(
      (one) =>
        one.table === table &&
        one.columns.some((part) => part === column || part.split(/[(),:\s"]+/).includes(column)) &&
        (catalog.counters.includes(counter) || !hasGeneratedId(definition, one)),
    )
    if (index === undefined || index.owner.key.includes(fold(column))) return []
    const own = uses.filter(({ fills }) =>
      fills.some((one) => one.table === table && one.column === column),
    )
    const text = isIndirect ? String(own.map((use) => use.text)) : ''
    return { ...counter, logical: index.owner.logical, text }
  })
}

/** A resharding compares the stored ids of a plain counter. For computed values, only the declared start can show a range. */
function willRepeat([lower, higher]: CounterPair): boolean {
  if ((lower as UniqueCounter).text !== (higher as UniqueCounter).text) return false
  const position = higher.isIndirect ? (higher.start ?? higher.next) : higher.next
  return position - lower.next < rangeMin
}

/** Prefers two counters of different databases. */
function findRivals(
  definition: Definition,
  counters: readonly UniqueCounter[],
): CounterPair | undefined {
  let local: CounterPair | undefined
  for (const pair of rivalCounters(definition, [{ counters }])) {
    if (!willRepeat(pair)) continue
    if (pair[0].database !== pair[1].database) return pair
    local ??= pair
  }
  return local
}

function offsetsRemedy(counters: readonly UniqueCounter[]): string {
  const distinct = groupBy(counters, ({ database, name }) => `${database} ${name}`).flatMap(
    (same) => same.slice(0, 1),
  )
  const step = BigInt(Math.ceil(distinct.length / offsetsMin) * offsetsMin)
  const highest = distinct.reduce((most, { next }) => (next > most ? next : most), 0n)
  const base = ((highest + spareIds) / step) * step
  const supply = "let the application supply unique ids and drop the column's counter"
  const hasOwnDatabase = new Set(distinct.map(({ database }) => database)).size === distinct.length
  const statements = distinct.flatMap(({ database, dialect, name, start }, at) => {
    if (start !== undefined)
      return `in "${database}" run ALTER SEQUENCE ${name} INCREMENT BY ${step} START WITH ${base + BigInt(at + 1)} RESTART`
    if (dialect !== 'mysql' || !hasOwnDatabase) return []
    return `on each connection to "${database}" run SET auto_increment_increment = ${step}, auto_increment_offset = ${at + 1}`
  })
  return statements.length > 0 ? `${statements.join(', and ')}; or ${supply}` : supply
}

/** @param isAlone whether the shards have one database, so that there is nothing to compare yet. */
export function counterFindings(
  definition: Definition,
  all: readonly UniqueCounter[],
  isAlone: boolean,
): SchemaFinding[] {
  return groupBy(all, ({ logical, column }) => `${logical}.${column}`).flatMap((counters) => {
    const [first] = counters as [UniqueCounter]
    const { logical: table, column, name, start, increment } = first
    const pair = findRivals(definition, counters)
    if (pair === undefined && !(isAlone && increment === 1n)) return []
    const places = pair?.map((one) => `${one.table}.${column} in "${one.database}"`).join(' and ')
    const source = start === undefined ? '' : ` from ${name}`
    return {
      id: findingId('sequence', `${table}.${column}`),
      kind: 'sequence',
      // The table shards of one database repeat their ids with or without a resharding.
      severity: pair && pair[0].database !== pair[1].database ? 'error' : 'warning',
      table,
      problem: places
        ? `${places} generate the same ids${source}`
        : `${table}.${column} must be unique, and a second database would generate the same ids${source}`,
      remedy: offsetsRemedy(counters),
    }
  })
}

export function sequencePrivilegeFindings(graph: SchemaGraph): SchemaFinding[] {
  return sequenceUses(graph)
    .filter(({ sequence, owner }) => sequence.isDenied && owner.key.length > 0)
    .map(({ label, owner }) => ({
      id: findingId('sequence-privilege', owner.logical, logicalObjectName(owner, label)),
      kind: 'sequence-privilege',
      severity: 'error',
      table: owner.logical,
      problem: `the sequence ${label} must be advanced past moved ids, and this role may not use it`,
      remedy: `run GRANT USAGE, UPDATE ON SEQUENCE ${label} TO the role, or give moverDatabases a role that has these`,
    }))
}
