/**
 * A left join from broadcast tables to a sharded one. Every database would keep the broadcast rows that match nothing in
 * it. So a first query finds where each row has a match, and only that database, or else the first, may keep it unmatched.
 */

import type { SelectQueryNode } from 'kysely'
import type { Dialect } from '../../database/dialects.ts'
import { tupleSql } from '../../database/literals.ts'
import type { QueryCatalog } from '../logical-catalog.ts'
import { andWhere, joinNodes, type Rewrite } from '../physical.ts'
import type { Source } from '../route.ts'
import { type Node, raw, reference } from '../tree.ts'
import { select } from './select.ts'

export interface UnmatchedPlan {
  /** From a query to one for the `id` of each row on the left that has a match. */
  readonly probe: Rewrite
  /** @param matched what each database has answered to the probe. @returns the rewrite for each database. */
  assign(matched: readonly (readonly string[])[]): readonly Rewrite[]
}

export function planUnmatched(
  sources: readonly Source[],
  anchor: Source,
  { tables, primaryKeys }: QueryCatalog,
  { dialect, rowsMax }: { readonly dialect: Dialect; readonly rowsMax: number },
): UnmatchedPlan {
  const at = sources.indexOf(anchor)
  const fields = sources.slice(0, at).flatMap(({ alias, table }) =>
    (tables.get(table) ?? [])
      .filter(({ name }) => primaryKeys.get(table)?.includes(name))
      .map(({ name, type }) => ({
        name: `${dialect.quote(alias)}.${dialect.quote(name)}`,
        type,
      })),
  )
  const id = raw`${tupleSql({ ...dialect, quote: (name) => name }, fields)}`
  const isMatched = raw`${reference(anchor.alias, anchor.keys[0] ?? '')} is not null`

  function isAmong(ids: readonly string[]): Node {
    const values = ids.map((value) => ({ kind: 'ValueNode', value }) as const)
    return ids.length > 0 ? raw`${id} in (${joinNodes(values, ', ')})` : raw`1 = 0`
  }

  return {
    probe: ({ from, joins }): SelectQueryNode =>
      select(
        { outputs: [{ name: 'id', node: id }], groups: [raw`1`], having: undefined, order: [] },
        {
          from,
          joins: joins?.slice(0, at),
          where: { kind: 'WhereNode', where: isMatched },
          limit: { kind: 'LimitNode', limit: raw`${String(rowsMax + 1)}` },
        },
      ),
    assign(matched) {
      const seen = new Set<string>()
      const assigned = matched.map((ids) =>
        ids.filter((rowId) => !seen.has(rowId) && seen.add(rowId)),
      )
      return assigned.map((ids, database) => {
        const mayKeep =
          database > 0 ? isAmong(ids) : raw`not (${isAmong(assigned.slice(1).flat())})`
        return (query) => andWhere(query, raw`${isMatched} or ${mayKeep}`)
      })
    },
  }
}
