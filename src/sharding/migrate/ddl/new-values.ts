/** Predicts the values of columns after an ALTER TABLE, where it can make different values equal. */

import type { Column } from '../../database/catalog.ts'
import type { Dialect } from '../../database/dialects.ts'
import type { TokenCursor } from '../../sql/syntax/tokens.ts'
import { type ColumnAction, columnId, readColumnActions } from './columns.ts'
import { typeNames } from './key-columns.ts'

export interface TableBefore {
  readonly dialect: Dialect
  readonly columns: readonly Column[]
  /** MySQL gives it to a redefined column that names none. */
  readonly defaultCollation: string
}

const isInteger = (type = ''): boolean => typeNames.integer.test(type.replace(/\W.*/, ''))
const isText = (type: string): boolean => typeNames.text.test(type) || type.endsWith('text')
const withoutSpaces = (type = ''): string => type.replace(/\s/g, '').toLowerCase()
const lengthOf = (type = ''): number => Number(/\((\d+)/.exec(type)?.[1] ?? Infinity)

function itemAfter(
  { keywords, items }: Pick<ColumnAction, 'keywords' | 'items'>,
  ...keys: string[]
): string | undefined {
  const at = keywords.findIndex((key) => keys.includes(key))
  return at < 0 ? undefined : items[at + 1]
}

/** The expression of a generated column. */
export function generatedValue(action: ColumnAction): string | undefined {
  const value = itemAfter(action, 'as')
  return value?.startsWith('(') ? value : undefined
}

function constantDefault({ keywords, items }: ColumnAction): string | undefined {
  const at = keywords.indexOf('default')
  if (at < 0 || keywords.includes('(', at)) return undefined
  const value = items.slice(at + 1, at + (keywords[at + 1] === '-' ? 3 : 2)).join('')
  return /^('|-?\d|true$|false$)/i.test(value) ? value : undefined
}

function valueOnPostgres(action: ColumnAction, old: Column | undefined): string | undefined {
  const { keywords, items, text, isNew } = action
  if (keywords[0] === 'expression') return `CAST(${generatedValue(action)} AS ${old?.type})`
  const end = keywords.findIndex((key) =>
    /^(using|collate|generated|not|null|unique|primary|constraint|check|references)$/.test(key),
  )
  const type = items.slice(0, end < 0 ? undefined : end).join(' ')
  const using = keywords.includes('using')
    ? items.slice(keywords.indexOf('using') + 1).join(' ')
    : text
  const value = isNew ? generatedValue(action) : using
  if (value === undefined) return constantDefault(action)
  if (/citext"?$/i.test(type)) return `lower((${value})::text)`
  const isPlainCast = value.replace(/::[\w\s(),]+$|[()\s]/g, '') === text
  const [kind = ''] = keywords
  // Only an explicit cast truncates a text. Without one, the statement fails.
  const isLossless = isText(kind)
    ? value === text || lengthOf(type) >= lengthOf(old?.type)
    : (isInteger(kind) && isInteger(old?.type)) || withoutSpaces(type) === withoutSpaces(old?.type)
  return isPlainCast && isLossless ? undefined : `CAST(${value} AS ${type})`
}

/** Returns nothing if the column has that collation already. */
function collated(
  value: string,
  clause: Pick<ColumnAction, 'keywords' | 'items'>,
  { defaultCollation }: TableBefore,
  old?: Column,
): string | undefined {
  const nameAfter = (...keys: string[]) =>
    itemAfter(clause, ...keys)
      ?.replace(/\W/g, '')
      .toLowerCase()
  const charset = nameAfter('set', 'charset')
  const collation = nameAfter('collate') ?? (charset ? undefined : defaultCollation)
  if (clause.keywords.includes('binary') || [charset, collation].includes('default'))
    return undefined
  if (collation === undefined) return `CONVERT(${value} USING ${charset})`
  if (collation === old?.collation) return undefined
  // MariaDB's newer collations have no character set in their names.
  const [prefix] = (collation.startsWith('uca') ? defaultCollation : collation).split('_')
  return `CONVERT(${value} USING ${charset ?? prefix}) COLLATE ${collation}`
}

function valueOnMysql(
  action: ColumnAction,
  old: Column | undefined,
  table: TableBefore,
): string | undefined {
  const generated = generatedValue(action)
  if (action.isNew && !generated) return constantDefault(action)
  const value = generated ?? action.text
  const [type = '', next] = action.keywords
  if (isText(type)) return collated(value, action, table, generated ? undefined : old) ?? generated
  if (isInteger(type) && !isInteger(old?.type)) return `CAST(${value} AS DECIMAL(20))`
  const cast = type.replace('numeric', 'decimal').replace('timestamp', 'datetime')
  const precision = next === '(' ? action.items[1] : ''
  if (
    !/^(decimal|date|time|datetime|float)$/.test(cast) ||
    withoutSpaces(type + precision) === old?.type
  )
    return generated
  return `CAST(${value} AS ${cast}${cast === 'float' ? '' : precision})`
}

/** Returns an expression over the present row for each such column, by its `columnId`. */
export function predictValues(sql: TokenCursor, table: TableBefore): Map<string, string> {
  const values = new Map<string, string>()
  const add = (name: string, value: string | undefined) =>
    value && values.set(columnId(sql, name), value)
  const at = sql.tokens.findIndex(
    ({ key }, at) => key === 'convert' && sql.tokens[at + 1]?.key === 'to',
  )
  const tokens = sql.tokens.slice(at, at + 7)
  const clause = { keywords: tokens.map(({ key }) => key), items: tokens.map(({ value }) => value) }
  for (const old of at < 0 || sql.isPostgres ? [] : table.columns)
    if (old.collation) add(old.name, collated(table.dialect.quote(old.name), clause, table, old))
  for (const action of readColumnActions(sql)) {
    const old = table.columns.find(({ name }) => columnId(sql, name) === columnId(sql, action.name))
    if (action.isNew === (old === undefined))
      add(
        action.name,
        sql.isPostgres ? valueOnPostgres(action, old) : valueOnMysql(action, old, table),
      )
  }
  return values
}
