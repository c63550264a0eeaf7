/**
 * A plan is what routing knows of a statement without its values. It is kept while the statement is cached and the catalog stays.
 * `route.ts` adds the values of one call.
 */

import type { Router } from '../map/router.ts'
import type { TableShards } from '../map/table-shards.ts'
import type { QueryCatalog } from '../query/logical-catalog.ts'
import { unsupportedSql } from '../sql/refusal.ts'
import { loadedParser } from '../sql/syntax/parser.ts'
import type { Parse, ParsedStatement, Query, TableReference, Write } from '../sql/syntax/tree.ts'
import { descendants, type SyntaxNode } from '../sql/syntax/walk.ts'
import { type Analysis, analyze } from './analysis/analyze.ts'
import type { Bound, Region, Source } from './analysis/model.ts'
import { type Proof, prove, termsOf } from './analysis/proof.ts'
import { createSchema, type Schema } from './schema.ts'

/** One use of a sharded table. */
export interface TableUse {
  readonly source: Source
  readonly reference: TableReference
  readonly table: string
  readonly shards: TableShards | undefined
  readonly proof: Proof
  /** One for each column of the shard key, and of the table key. */
  readonly keyBounds: readonly (Bound | undefined)[]
  readonly tableBounds: readonly (Bound | undefined)[]
}

export interface Plan extends Analysis {
  readonly statement: ParsedStatement<Query | Write>
  readonly sharded: readonly TableUse[]
  readonly unsharded: Source | undefined
  /** The queries with a locking clause. */
  readonly locking: readonly Query[]
  /** The user-defined functions that it calls. */
  readonly functions: readonly string[]
  /** Its calls of `nextval()`. */
  readonly sequenceCalls: readonly SyntaxNode[]
  /** The folded names of the columns that it can read, or `undefined` for all. */
  readonly columns: ReadonlySet<string> | undefined
  /** Whether it names `ctid` of Postgres, which repeats in each physical table. */
  readonly hasRowAddress: boolean
  /** The rewritten text for some choices of physical tables. */
  readonly texts: Map<string, string>
}

const plans = new WeakMap<QueryCatalog, WeakMap<ParsedStatement, Plan>>()

export function planOf(router: Router, catalog: QueryCatalog, statement: Plan['statement']): Plan {
  const cached = plans.get(catalog)?.get(statement)
  if (cached) return cached
  const plan = createPlan(createSchema(router, catalog), statement)
  plans.set(catalog, (plans.get(catalog) ?? new WeakMap()).set(statement, plan))
  return plan
}

/** The plan of another statement, such as a rewritten one, with the same catalog. */
export function planOfText({ router, catalog, isPostgres }: Schema, text: string): Plan {
  const parse = loadedParser(isPostgres ? 'postgres' : 'mysql') as Parse
  return planOf(router, catalog, parse(text)[0] as Plan['statement'])
}

function createPlan(schema: Schema, statement: Plan['statement']): Plan {
  const { catalog, router } = schema
  const analysis = analyze(schema, statement.tree)
  const nodes = descendants(statement.tree)
  const calls = nodes.flatMap((node) => (node.kind === 'call' ? [node.name] : []))
  const dynamic = calls.find((name) =>
    /^((query|table|schema|database)_to_xml|ts_stat$|crosstab)/.test(name),
  )
  if (dynamic)
    throw unsupportedSql(
      `${dynamic}() reads tables that a string names`,
      'Query the tables directly',
    )
  const queries = [...analysis.results.keys()]
  if (queries.some(({ extras }) => extras.some(({ name }) => name === 'into')))
    throw unsupportedSql('SELECT … INTO would store its result in one database', 'Leave out INTO')
  const proofs = new Map<Region, Proof>()
  function useOf(source: Source): TableUse {
    const { table, reference, region } = source
    const proof = proofs.get(region) ?? prove(schema, region)
    proofs.set(region, proof)
    return {
      source,
      reference,
      table,
      shards: router.set.tableShards.get(table),
      proof,
      keyBounds: termsOf(source, schema.shardKey(table)).map(proof.boundOf),
      tableBounds: termsOf(source, schema.tableKey(table)).map(proof.boundOf),
    }
  }
  return {
    ...analysis,
    statement,
    sharded: analysis.sources.filter(({ kind }) => kind === 'sharded').map(useOf),
    unsharded: analysis.sources.find(({ kind }) => kind === 'unsharded'),
    locking: queries.filter(({ locking }) => locking),
    functions: calls.filter((name) => catalog.userFunctions.has(name)),
    sequenceCalls: nodes.filter((node) => node.kind === 'call' && node.name === 'nextval'),
    columns: namedColumns(analysis, nodes),
    hasRowAddress:
      schema.isPostgres &&
      nodes.some((node) => node.kind === 'column' && node.path.at(-1)?.name === 'ctid'),
    texts: new Map(),
  }
}

function namedColumns({ schema, sources }: Analysis, nodes: readonly SyntaxNode[]) {
  const names = new Set<string>()
  const counted = new Set<SyntaxNode | undefined>()
  for (const node of nodes) {
    if (node.kind === 'call' && node.name === 'count') counted.add(node.arguments[0]?.expression)
    if (node.kind === 'star' && !counted.has(node)) return undefined
    if (node.kind === 'column') names.add(schema.fold(node.path.at(-1)?.name ?? ''))
    if (node.kind !== 'join') continue
    if (node.using === 'natural') return undefined
    for (const { name } of node.using ?? []) names.add(schema.fold(name))
  }
  const needsRow = ({ reference: { alias, name, columnAliases } }: Source): boolean =>
    columnAliases.length > 0 || names.has((alias ?? name).name)
  return sources.some(needsRow) ? undefined : names
}

/** Whether a row of `use` matters only to rows of `leader` with the same shard key. The reverse need not hold. */
export function followsKey({ schema }: Plan, use: TableUse, leader: TableUse): boolean {
  const keyOf = ({ source, table }: TableUse) => termsOf(source, schema.shardKey(table))
  return use === leader || use.proof.areEqual(keyOf(use), keyOf(leader))
}

/** The same for the index of the physical table. */
export function followsTable({ schema }: Plan, use: TableUse, leader: TableUse): boolean {
  const keyOf = ({ source, table }: TableUse) => termsOf(source, schema.tableKey(table))
  const own = use.shards
  const other = leader.shards
  const isAlike = !!own && own.by === other?.by && own.names.length === other.names.length
  return use === leader || (isAlike && use.proof.areEqual(keyOf(use), keyOf(leader)))
}
