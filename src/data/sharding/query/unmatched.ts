/**
 * A left join from broadcast tables to a sharded one. Every database would keep the broadcast rows that match nothing in
 * it. So a first query finds where each row has a match, and only that database, or else the first, may keep it unmatched.
 */
import type { SelectQueryNode } from 'kysely'
import { tupleSql } from '../../resharding/rows/row-sql.ts'
import type { Dialect } from '../dialects.ts'
import type { QueryCatalog } from './names.ts'
import { andWhere, type Rewrite, separated } from './physical.ts'
import type { Route, Source } from './route.ts'
import { select } from './select.ts'
import { type Node, raw, reference } from './tree.ts'

export interface Unmatched {
  /** From a query to one for the `id` of each row on the left that has a match. */
  readonly probe: Rewrite
  /** @param matched what each database has answered to the probe. @returns the rewrite for each database. */
  assign(matched: readonly (readonly string[])[]): readonly Rewrite[]
}

export function unmatchedRows(
  { sources }: Route,
  anchor: Source,
  { tables, primaryKeys }: QueryCatalog,
  { dialect, rowsMax }: { readonly dialect: Dialect; readonly rowsMax: number },
): Unmatched {
  const at = sources.indexOf(anchor)
  const fields = sources.slice(0, at).flatMap(({ alias, table }) =>
    (tables.get(table) ?? [])
      .filter(({ name }) => primaryKeys.get(table)?.includes(name))
      .map(({ name, type }) => ({
        name: `${dialect.quoted(alias)}.${dialect.quoted(name)}`,
        type,
      })),
  )
  const id = raw`${tupleSql({ ...dialect, quoted: (name) => name }, fields)}`
  const isMatched = raw`${reference(anchor.alias, anchor.keys[0] ?? '')} is not null`

  function isAmong(ids: readonly string[]): Node {
    const values = ids.map((value) => ({ kind: 'ValueNode', value }) as const)
    return ids.length > 0 ? raw`${id} in (${separated(values, ', ')})` : raw`1 = 0`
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
      const own = matched.map((ids) => ids.filter((one) => !seen.has(one) && seen.add(one)))
      return own.map((ids, database) => {
        const mayKeep = database > 0 ? isAmong(ids) : raw`not (${isAmong(own.slice(1).flat())})`
        return (query) => andWhere(query, raw`${isMatched} or ${mayKeep}`)
      })
    },
  }
}
