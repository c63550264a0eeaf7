/**
 * Rows are placed by the values and the type of their keys, so a new definition of a key column must keep both. It is checked
 * beforehand, because MySQL cannot roll DDL back.
 */

import { type KeyKind, typeOfKind } from '../../map/shard-key.ts'
import { TokenCursor, type TokenizedStatement } from '../../sql/syntax/tokens.ts'
import { engineOf } from '../connections.ts'
import type { Draft } from '../draft.ts'
import { logicalName } from '../names.ts'
import { columnId, readRedefinedColumns } from './columns.ts'
import type { PhysicalDdl } from './context.ts'
import { keyChangeError } from './table-statement.ts'

/** The first word of each type, with its synonyms. */
export const typeNames: Record<ReturnType<typeof typeOfKind>, RegExp> = {
  integer: /^((tiny|small|medium|middle|big)?int(eger|\d)?|serial)$/,
  text: /^(text|n?(var)?char|bpchar|character|national)$/,
  uuid: /^uuid$/,
  date: /^date$/,
}

interface Key {
  readonly key: string
  /** Known once rows have been placed by it. */
  readonly kind: KeyKind | undefined
}

function keysOf({ set, map }: Draft, logical: string, physical: string): Key[] {
  const isPlaced = map?.tables.some(([name]) => name === physical)
  const tableKinds = map?.tableShards?.find(({ table }) => table === logical)?.kinds
  const withKinds = (keys: readonly string[] = [], kinds: readonly KeyKind[] = []) =>
    keys.map((key, at) => ({ key, kind: kinds[at] }))
  return [
    ...withKinds(set.logicalTables.get(logical), isPlaced ? map?.kinds : []),
    ...withKinds(set.tableShards.get(logical)?.keys, tableKinds),
  ]
}

/** @throws {InvalidArgumentError} */
export function checkKeyColumns(
  draft: Draft,
  ddl: TokenizedStatement,
  [first]: readonly PhysicalDdl[],
): void {
  const { set } = draft
  if (first?.on !== 'all' || first.table === undefined || !set.tables.has(first.table)) return
  const table = logicalName(set, first.table)
  const sql = new TokenCursor(ddl, engineOf(set))
  for (const { name, keywords } of readRedefinedColumns(sql))
    for (const { key, kind } of keysOf(draft, table, first.table)) {
      if (columnId(sql, key) !== columnId(sql, name)) continue
      if (!sql.isPostgres && keywords.includes('as'))
        throw keyChangeError(table, key, 'it cannot be generated')
      const type = kind && typeOfKind(kind)
      if (type && !typeNames[type].test(keywords[0] ?? ''))
        throw keyChangeError(table, `${key} as ${type}`, 'it cannot get another type')
    }
}
