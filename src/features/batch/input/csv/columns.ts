/**
 * The columns of a CSV file: their names, which of them are kept, and the conversion of their cells.
 */
import { SchemaMismatchError } from '../../../../core/errors/errors.ts'
import { BadRecord } from '../bad-record.ts'
import { findNearSpelling, normalizeName } from '../column-names.ts'
import { createRowBuilder } from '../row-builder.ts'
import type { Split } from '../splits.ts'
import { type CellParser, createCellParser } from '../types/column-types.ts'
import { detectDateOrder, withCentury } from '../types/dates.ts'
import { detectDecimal } from '../types/numbers.ts'
import { columnsMax } from './cursor.ts'
import { filledCount, type Layout } from './layout.ts'

/** @returns a record, a `BadRecord`, or `undefined` for an empty row or a repeated header. */
export type RecordBuilder = (fields: readonly string[], count: number) => unknown

export function createRecordBuilder(split: Split, layout: Layout): RecordBuilder {
  const { header, rows, delimiter, headerLine } = layout
  const { columns } = split.input
  // Spreadsheets write empty columns after the last one.
  let width = header.length
  const isUnused = (index: number) => !rows.some((cells) => cells[index]?.trim())
  while (width > 1 && header[width - 1]?.trim() === '' && isUnused(width - 1)) width -= 1
  // Every row may end in more separators than the header does.
  const widthMax = Math.max(header.length, Math.min(...rows.slice(0, 100).map((row) => row.length)))
  const names = applyDeclaredNames(split, uniqueNames(header.slice(0, width)), headerLine)
  const kept = [...names.keys()].filter((index) => columns?.includes(`${names[index]}`) ?? true)
  const build = createRowBuilder(kept.map((index) => `${names[index]}`))
  const parsers = createParsers(split, layout, names)
  const isPlain = kept.length === width && parsers.every((parse) => parse === undefined)
  const [firstName] = header
  const source = split.input.header ? 'the option header' : `the header in line ${headerLine}`
  // Reused for every row, because `build` copies the values.
  const values: unknown[] = []

  function convertRow(fields: readonly string[]): unknown {
    for (let at = 0; at < kept.length; at++) {
      const index = kept[at] as number
      const parse = parsers[index]
      const value = parse ? parse(fields[index] as string) : fields[index]
      if (parse && value instanceof BadRecord) return value
      values[at] = value
    }
    return build(values)
  }

  /**
   * The slow path: skips blank rows, Markdown fences, `sep=;` and repeated headers, and rejects a row of the wrong
   * width.
   */
  function handleIrregularRow(cells: readonly string[]): unknown {
    const { length } = cells
    if (filledCount(cells) === 0) return undefined
    if (width > 1 && length === 1 && /^(```|sep=.$)/.test(cells[0] ?? '')) return undefined
    const fits =
      length >= width &&
      length < columnsMax &&
      length <= widthMax &&
      filledCount(cells.slice(width)) === 0
    if (!fits) {
      return new BadRecord(
        `the line has ${length}${length < columnsMax ? '' : ' or more'} fields; expected ${width}, as in ${source}, with the separator ${JSON.stringify(delimiter)}. If that line is a title, set headerLine; if the separator is wrong, set delimiter`,
      )
    }
    const isHeader = width > 1 && names.every((_, at) => cells[at]?.trim() === header[at]?.trim())
    return isHeader ? undefined : convertRow(cells)
  }

  return (fields, count) => {
    const first = fields[0] as string
    // The first cell alone tells whether the row can be blank or a repeated header.
    const mayBeNoRecord = first === '' || first.charCodeAt(0) <= 32 || first === firstName
    if (count !== width || mayBeNoRecord) return handleIrregularRow(fields.slice(0, count))
    return isPlain ? build(fields) : convertRow(fields)
  }
}

/** A repeated name gets a number: `name`, `name_2`. */
function uniqueNames(header: readonly string[]): string[] {
  const trimmed = header.map((name) => name.trim())
  const taken = new Set(trimmed)
  const seen = new Map<string, number>()
  return trimmed.map((name) => {
    let count = (seen.get(name) ?? 0) + 1
    while (count > 1 && taken.has(`${name}_${count}`)) count += 1
    seen.set(name, count)
    return count === 1 ? name : `${name}_${count}`
  })
}

/**
 * Renames a column to the spelling that the option `types` or `columns` has for it, such as `Order ID` to `orderId`.
 * @throws {SchemaMismatchError} a declared name matches several columns, or neither a column nor a partition folder.
 */
function applyDeclaredNames(split: Split, header: readonly string[], headerLine: number): string[] {
  const { input, file, partition = {} } = split
  const names = [...header]
  const declared = new Set([...Object.keys(input.types ?? {}), ...(input.columns ?? [])])
  for (const name of declared) {
    if (header.includes(name)) continue
    const matches = header.filter(
      (column) => !declared.has(column) && normalizeName(column) === normalizeName(name),
    )
    if (matches.length > 1) {
      throw new SchemaMismatchError(
        `${file.path} has the columns "${matches.join('" and "')}"; expected one of these spellings in place of "${name}"`,
      )
    }
    const index = names.indexOf(matches[0] as string)
    if (index >= 0) names[index] = name
    else if (!Object.hasOwn(partition, name))
      throw missingNameError(split, name, header, headerLine)
  }
  return names
}

/** The line taken for the header may be a record, so the error does not list its cells. */
function missingNameError(
  { input, file }: Split,
  name: string,
  header: readonly string[],
  headerLine: number,
): Error {
  const near = findNearSpelling(name, header)
  const suggestion = near === undefined ? '.' : `; did you mean "${near}"?`
  if (input.header)
    return new SchemaMismatchError(
      `${file.path}: the option header has no column "${name}"${suggestion}`,
    )
  const count = header.length === 1 ? '1 column' : `${header.length} columns`
  return new SchemaMismatchError(
    `${file.path} has no column "${name}" in line ${headerLine}, which has ${count}${suggestion} If the header is another line, set headerLine; if the file has none, name the columns in the option header`,
  )
}

/**
 * Returns a parser for each column, or `undefined` where the text is kept. The decimal separator and the order of day
 * and month come from the options, else from the column's cells in the sample, else from the other columns.
 */
function createParsers(
  { input }: Split,
  { rows, delimiter }: Layout,
  names: readonly string[],
): (CellParser | undefined)[] {
  const { types = {}, missing, yearMin } = input
  const typeOf = (name: string) => (Object.hasOwn(types, name) ? types[name] : undefined)
  const cellsOf = (index: number) => rows.slice(0, 1_000).map((cells) => cells[index]?.trim() ?? '')
  const allOf = (kinds: RegExp) =>
    names.flatMap((name, index) => (kinds.test(typeOf(name) ?? '') ? cellsOf(index) : []))
  // A file with decimal commas rarely uses commas as separators.
  const fileDecimal = detectDecimal(allOf(/number|int/)) ?? (delimiter === ',' ? '.' : undefined)
  const orderOf = (cells: string[]) =>
    detectDateOrder(cells.map((cell) => withCentury(cell, yearMin)))
  const fileOrder = orderOf(allOf(/date/))
  return names.map((name, index) => {
    const type = typeOf(name)
    if (type === undefined)
      return missing && ((cell: string) => (missing.includes(cell.trim()) ? null : cell))
    if (type !== 'date')
      return createCellParser({
        name,
        type,
        missing,
        decimal: input.decimal ?? detectDecimal(cellsOf(index)) ?? fileDecimal,
      })
    const dateOrder = input.dateOrder ?? orderOf(cellsOf(index)) ?? fileOrder
    return createCellParser({ name, type, missing, dateOrder, yearMin })
  })
}
