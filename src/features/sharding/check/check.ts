/**
 * The check of the schema. It is closed: it allows what is known to work in several databases, and reports everything else. The
 * rules are a pure function of the catalogs and the definition.
 */

import { ConfigurationError } from '../../../core/errors/errors.ts'
import type { Shard, Steps } from '../database/shard.ts'
import { readUniqueness } from '../guard/uniqueness.ts'
import type { ShardSet } from '../map/shard-map.ts'
import { groupBy } from '../sql/list.ts'
import { readSchemaCatalog, type SchemaCatalog } from './catalog/catalog.ts'
import { schemaGraph } from './code/walk.ts'
import { codeFindings, foreignKeyFindings } from './code-findings.ts'
import { findingId, fold, type PlacedTable, type SchemaFinding } from './finding.ts'
import { guardFindings } from './guard-findings.ts'
import { counterFindings, sequencePrivilegeFindings, uniqueCounters } from './sequence-findings.ts'
import { type CheckedDefinition, generatedIdFindings, uniqueFindings } from './unique-findings.ts'

export interface CheckedSet extends CheckedDefinition {
  /** The databases, by name. */
  readonly shards: ReadonlyMap<string, unknown>
}

/** A resharding stores no more of its reason. */
const reasonLengthMax = 500

const isError = ({ severity }: SchemaFinding): boolean => severity === 'error'

/** The move itself would lose or change rows, whatever the application does. */
const damagesRows = (finding: SchemaFinding): boolean =>
  isError(finding) && (finding.kind === 'trigger-on-move' || finding.kind === 'foreign-key')

function hiddenTriggerFindings(set: CheckedSet, catalog: SchemaCatalog): SchemaFinding[] {
  if (!catalog.hidesTriggers) return []
  const [table = ''] = set.logicalTables.keys()
  const problem =
    'this account lacks the privilege TRIGGER, so the server hides any triggers from it'
  const remedy = 'grant TRIGGER, or list this finding in accept if the tables have none'
  const kind = 'unreadable-code'
  return [{ id: findingId(kind, 'triggers'), kind, severity: 'warning', table, problem, remedy }]
}

/** @param staying the databases that will generate ids. By default all. */
export function schemaFindings(
  set: CheckedSet,
  catalogs: readonly SchemaCatalog[],
  staying?: ReadonlySet<string>,
): SchemaFinding[] {
  const samples = catalogs.flatMap((catalog) => catalog.samples)
  const graphs = catalogs.map((catalog) => [catalog, schemaGraph(catalog, set)] as const)
  const found = graphs.flatMap(([catalog, graph]) => {
    const primaryKeyOf = ({ physical }: PlacedTable): string[] =>
      catalog.indexes
        .filter(({ table, isPrimary }) => isPrimary && fold(table) === fold(physical))
        .flatMap(({ columns }) => columns.map(fold))
    return [
      ...codeFindings(graph, primaryKeyOf),
      ...hiddenTriggerFindings(set, catalog),
      ...foreignKeyFindings(graph),
      ...uniqueFindings(set, catalog, graph, samples),
      ...generatedIdFindings(set, catalog, graph),
      ...sequencePrivilegeFindings(graph),
    ]
  })
  const counters = graphs
    .filter(([{ database }]) => staying?.has(database) ?? true)
    .flatMap(([catalog, graph]) => uniqueCounters(set, catalog, graph))
  found.push(...counterFindings(set, counters, set.shards.size === 1))
  const byId = new Map<string, SchemaFinding>()
  for (const finding of [...found.filter(isError), ...found])
    if (!byId.has(finding.id)) byId.set(finding.id, finding)
  return [...byId.values()].filter((one) => damagesRows(one) || !set.accept?.includes(one.id))
}

/** The findings of one database, within the caller's transaction. Its counters are not compared with those of others. */
export function* checkSchemaIn(set: ShardSet, shard: Shard): Steps<SchemaFinding[]> {
  return schemaFindings(set, [yield* readSchemaCatalog(set, shard)])
}

/** Reads as the mover would, whose role may see more. The offsets of MySQL can be settings of the application's connections. */
async function readAsMover(set: ShardSet, mover: Shard, signal?: AbortSignal) {
  const catalog = await mover.read(readSchemaCatalog(set, mover), signal)
  const shard = set.shards.get(mover.name) ?? mover
  if (shard.dialect.name !== 'mysql' || shard === mover) return catalog
  const { counters, allCounters } = await shard.read(readUniqueness(shard, set.tables), signal)
  const sequences = catalog.allCounters.filter(({ isIndirect }) => isIndirect)
  return { ...catalog, counters, allCounters: [...allCounters, ...sequences] }
}

export async function checkSchema(set: ShardSet, signal?: AbortSignal): Promise<SchemaFinding[]> {
  const shards = [...set.shards.values()].map((shard) => set.moverShards?.get(shard.name) ?? shard)
  const catalogs = await Promise.all(shards.map((one) => readAsMover(set, one, signal)))
  return [...schemaFindings(set, catalogs), ...(await guardFindings(set, shards, signal))]
}

/** One event for each error, and one for the warnings of each kind. */
export function reportFindings({ node, name }: ShardSet, findings: readonly SchemaFinding[]): void {
  for (const group of groupBy(findings, (one) => (isError(one) ? one.id : one.kind))) {
    const [{ kind, severity, problem, remedy }] = group as [SchemaFinding]
    const ids = group.map(({ id }) => id).join(', ')
    const listed = group.length > 1 ? `the warnings ${ids}. The first` : `the ${severity} ${ids}`
    const fields = { name, kind, severity, findings: listed, problem, remedy }
    node.observer.event('shardSchemaFlagged', fields)
  }
}

/** With these, statements succeed and give a wrong result. The other errors fail a statement, or concern only a move. */
const silentKinds: readonly SchemaFinding['kind'][] = [
  'unsharded-table',
  'cross-key',
  'broadcast-write',
  'unique-index',
  'dynamic-sql',
  'unreadable-code',
]

/** For a start with rows in several databases. @throws {ConfigurationError} */
export function requireNoSilentErrors(
  { name }: ShardSet,
  findings: readonly SchemaFinding[],
): void {
  const errors = findings.filter((one) => isError(one) && silentKinds.includes(one.kind))
  if (errors.length === 0) return
  const ids = JSON.stringify(errors.map(({ id }) => id))
  throw new ConfigurationError(
    `the shards "${name}" would give wrong results. ${describeErrors(errors)}. If the schema is right, set accept: ${ids}`,
  )
}

/** Gives as much detail as fits: the remedies, else the problems, else the ids. */
export function describeErrors(errors: readonly SchemaFinding[]): string {
  const head = `check() reports ${errors.length === 1 ? 'an error' : `${errors.length} errors`} in the schema: `
  const full = errors.map(({ problem, remedy }) => `${problem}; ${remedy}`).join('. ')
  const problems = errors.map(({ problem }) => problem).join('. ')
  const idLists = errors.map((_, left) => {
    const ids = errors.slice(0, errors.length - left).map(({ id }) => id)
    return `${ids.join(', ')}${left > 0 ? `, and ${left} more` : ''}`
  })
  const shortened = [problems, ...idLists].map((text) => `${text}. Call check() for the remedies`)
  const fitting = [full, ...shortened].find((text) => (head + text).length <= reasonLengthMax)
  return head + (fitting ?? full)
}

/** @param goal the database of each bucket after the resharding. @throws {ConfigurationError} */
export async function requireSoundSchema(
  set: ShardSet,
  sides: readonly { readonly shard: Shard }[],
  goal: readonly string[],
): Promise<SchemaCatalog[]> {
  const catalogs = await Promise.all(sides.map(({ shard }) => readAsMover(set, shard)))
  const staying = new Set(goal)
  // One database enforces its unique indexes for all rows, and its code sees them all.
  const needsSeveral = ['unique-index', 'primary-key', 'cross-key']
  const errors = schemaFindings(set, catalogs, staying).filter(
    (finding) => isError(finding) && (staying.size > 1 || !needsSeveral.includes(finding.kind)),
  )
  if (errors.length === 0) return catalogs
  reportFindings(set, errors)
  throw new ConfigurationError(describeErrors(errors))
}
