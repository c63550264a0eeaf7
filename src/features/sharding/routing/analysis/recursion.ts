/**
 * Proves by induction that a recursive common table expression stays under the shard key of its first rows.
 *
 *     WITH RECURSIVE t AS (SELECT id FROM pages WHERE user_id = 7 AND id = 1
 *       UNION ALL SELECT p.id FROM pages p JOIN t ON p.parent_id = t.id)
 *
 * Suppose that `t.id` is the id of some page of user 7. Then `p` belongs to user 7 by the foreign key, and so does the next `t.id`.
 * That page is a stand-in: a source that the statement does not read, and of which only the shard key is known.
 */
import type { Query } from '../../sql/syntax/tree.ts'
import type { Schema } from '../schema.ts'
import { equality } from './conditions.ts'
import {
  baseOf,
  type QueryRelation,
  type Region,
  type Relation,
  regionIn,
  type Source,
  type Term,
} from './model.ts'
import { identitiesOf, prove, termsOf } from './proof.ts'
import { columnOf, tableRelation, unknownRelation } from './scope.ts'

/** That a column has values of `table.column`, from rows with the shard key of the anchor's source. */
interface Claim {
  /** The column of a table that gives the first rows. */
  readonly anchor: Term & { readonly source: Source }
  readonly table: string
  readonly column: string
}

/** One use of the table. The origins of its columns are set when the claims are known. */
interface Use {
  readonly region: Region
  readonly columns: readonly { -readonly [Key in keyof Term]: Term[Key] }[]
}

const branchesOf = (query: Query): Query[] =>
  query.kind === 'set operation' && query.operator === 'union'
    ? [query.left, query.right].flatMap(branchesOf)
    : [query]

const keyOf = (schema: Schema, source: Source) => termsOf(source, schema.shardKey(source.table))

/** What can be said of a column of a table: it is that column, or refers to a parent row with the same shard key. */
function meaningsOf(schema: Schema, term: Term): Omit<Claim, 'anchor'>[] {
  const { source, name } = term
  if (source?.kind !== 'sharded' || name === undefined) return []
  const parents = identitiesOf(schema, source).flatMap(({ table, unique: [column = ''], terms }) =>
    terms.length === 1 && terms[0] === term ? [{ table, column }] : [],
  )
  return [...parents, { table: source.table, column: name }]
}

/** Whether a column of a table has values of the claimed kind. */
function fits(schema: Schema, { anchor, table, column }: Claim, term: Term): boolean {
  // MySQL converts the values to the type of the first branch.
  const isSameType = term.domain === 'integer' || term.column?.type === anchor.column?.type
  if (term.domain !== anchor.domain || !isSameType) return false
  const keyPart = schema.shardKey(term.source?.table ?? '').indexOf(term.name ?? '')
  if (keyPart >= 0 && keyPart === schema.shardKey(table).indexOf(column)) return true
  return meaningsOf(schema, term).some((own) => own.table === table && own.column === column)
}

/** A claim that may fit the column in all branches. One that passes on the previous rows has no source yet. */
function proposeClaim(schema: Schema, terms: readonly (Term | undefined)[]): Claim | undefined {
  const [anchor, ...others] = terms.map((term) => term && baseOf(term))
  if (!anchor?.source) return undefined
  const { source } = anchor
  return meaningsOf(schema, anchor)
    .map((meaning) => ({ ...meaning, anchor: { ...anchor, source } }))
    .find((claim) => others.every((term) => !term?.source || fits(schema, claim, term)))
}

function standIn(
  schema: Schema,
  { anchor, table, column }: Claim,
  parent: Region,
): Term | undefined {
  const { reference } = anchor.source
  const named = { ...reference, name: { ...reference.name, name: table }, columnAliases: [] }
  const { source } = tableRelation(schema, named, regionIn(parent))
  const anchorKey = keyOf(schema, anchor.source)
  for (const [at, term] of keyOf(schema, source).entries())
    source.region.conditions.push(...equality(term, anchorKey[at]))
  return columnOf(source, column)
}

function assume(schema: Schema, claims: readonly (Claim | undefined)[], use: Use): void {
  for (const [at, term] of use.columns.entries()) {
    const claim = claims[at]
    term.origin = claim && standIn(schema, claim, use.region)
  }
}

/** Whether a branch gives a value of which the claim holds. */
function keepsClaim(schema: Schema, claim: Claim, output: Term | undefined): boolean {
  const term = output && baseOf(output)
  if (!term?.source || !fits(schema, claim, term)) return false
  const proof = prove(schema, term.source.region)
  return proof.areEqual(keyOf(schema, term.source), keyOf(schema, claim.anchor.source))
}

/** Assumes all claims of the previous rows, and drops those that a branch breaks, until the rest support each other. */
function provenClaims(
  schema: Schema,
  branches: readonly Relation[],
  selfUses: readonly Use[],
): (Claim | undefined)[] {
  const [anchor, ...steps] = branches
  if (!anchor || branches.some(({ isOpen }) => isOpen)) return []
  const claims = anchor.columns.map((_, at) =>
    proposeClaim(
      schema,
      branches.map(({ columns }) => columns[at]),
    ),
  )
  for (;;) {
    for (const use of selfUses) assume(schema, claims, use)
    const broken = claims.findIndex(
      (claim, at) => claim && steps.some(({ columns }) => !keepsClaim(schema, claim, columns[at])),
    )
    if (broken < 0) return claims
    claims[broken] = undefined
  }
}

/**
 * @param visitBody analyzes the body, which calls the returned function for its references to itself.
 * @returns the relation for one use.
 */
export function recursiveTable(
  { schema, results }: { readonly schema: Schema; readonly results: Map<Query, QueryRelation> },
  body: Query,
  parent: Region,
  visitBody: (region: Region) => unknown,
): (region: Region) => Relation {
  const branches = branchesOf(body)
  const barrier = regionIn(parent)
  const selfUses: Use[] = []
  let claims: (Claim | undefined)[] | undefined
  let hasStarted = false
  return (region) => {
    if (!hasStarted) {
      hasStarted = true
      // They can be left from another use of an enclosing common table expression.
      for (const branch of branches) results.delete(branch)
      visitBody(barrier)
      const relations = branches.map((branch) => results.get(branch) ?? unknownRelation)
      claims = provenClaims(schema, relations, selfUses)
    }
    const anchor = results.get(branches[0] as Query)
    if (anchor === undefined) return unknownRelation
    // Postgres requires one type for all branches, and MySQL takes that of the first.
    const columns = anchor.columns.map(({ name, label, domain }) => ({ name, label, domain }))
    if (claims === undefined) {
      selfUses.push({ region, columns })
      return { columns, isOpen: anchor.isOpen }
    }
    // The body runs once for all uses, so what holds for one of them says nothing about the rows that it must read.
    const outer = columns.map((column) => ({ ...column, barrier }))
    assume(schema, claims, { region, columns: outer })
    return { columns: outer, isOpen: anchor.isOpen }
  }
}
