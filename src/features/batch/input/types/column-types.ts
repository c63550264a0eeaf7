/**
 * Typed columns: turns the text of a cell into a value of the declared type, `null`, or a `BadRecord` that names the column.
 */
import { shownType, shownValue } from '../../../../core/options/arguments.ts'
import { Ambiguity, BadRecord, type Batch, isRecord } from '../bad-record.ts'
import { normalizeName } from '../column-names.ts'
import type { ColumnType, InputOptions } from '../options.ts'
import type { Row } from '../row-builder.ts'
import { type DateOrder, isDate, parseInstant, withCentury } from './dates.ts'
import { type Decimal, normalizeNumber } from './numbers.ts'

export interface Column {
  readonly name: string
  readonly type: ColumnType
  /** If this is absent, a cell is accepted only if its value does not depend on the separator. */
  readonly decimal?: Decimal | undefined
  readonly dateOrder?: DateOrder | undefined
  readonly yearMin?: number | undefined
  readonly missing?: readonly string[] | undefined
}

export type CellParser = (cell: string) => unknown

export const usualMissing: RegExp = /^(|#?n\/?a|null|nil|none|nan|\\N|-)$/i
const booleans = new Map<string, boolean>([
  ...'true t yes y 1 wahr vrai'.split(' ').map((word) => [word, true] as const),
  ...'false f no n 0 falsch faux'.split(' ').map((word) => [word, false] as const),
])
const shortInteger = /^-?\d{1,15}$/
const shortFraction = /^-?\d{1,15}\.\d+$/

export function createCellParser(column: Column): CellParser {
  const { name, type, missing, decimal } = column
  const parse = parsers[type]
  // Plain numbers are by far the most common cells, and skip the general parser.
  const takesIntegers = (type === 'number' || type === 'integer') && missing === undefined
  const takesFractions = takesIntegers && type === 'number' && decimal === '.'
  return (cell) => {
    if (takesIntegers && shortInteger.test(cell)) return Number(cell)
    if (takesFractions && shortFraction.test(cell)) return Number(cell)
    const text = cell.trim()
    if (text === '') return null
    const isMissing = missing?.includes(text) ?? (type !== 'string' && usualMissing.test(text))
    if (isMissing) return null
    const value = parse(text, column)
    if (!(value instanceof BadRecord)) return value
    const reason = `the column "${name}" has the form ${shownValue(formOf(text))}${value.reason}`
    return value instanceof Ambiguity ? new Ambiguity(reason) : new BadRecord(reason)
  }
}

/** `1.500 kg` becomes `9.999 aa`, which shows what is wrong with a cell, and not its value. */
const formOf = (text: string): string => text.replace(/\p{N}/gu, '9').replace(/\p{L}/gu, 'a')

/** The reasons of the parsers are only the end of a sentence, which `createCellParser` begins with the column's name. */
const expected = (what: string) => new BadRecord(`; expected ${what}`)

/** Returns the number in JavaScript's notation. Without a known decimal separator, both readings of it must agree. */
function numberText(text: string, { decimal }: Column): string | BadRecord {
  const point = normalizeNumber(text, '.')
  const comma = normalizeNumber(text, ',')
  if (point === undefined && comma === undefined)
    return expected('a number without a unit or other text, or a value listed in missing')
  if (decimal !== undefined) {
    const mark = decimal === '.' ? 'point' : 'comma'
    const plain = decimal === '.' ? point : comma
    return plain ?? expected(`a number with a decimal ${mark}; the option decimal sets that`)
  }
  if (point === undefined || comma === undefined || point === comma) return `${point ?? comma}`
  return new Ambiguity(
    ", whose mark can be decimal or can separate thousands; set decimal: '.' or ','",
  )
}

function parseNumber(text: string, column: Column): number | BadRecord {
  const plain = numberText(text, column)
  if (plain instanceof BadRecord) return plain
  const value = Number(plain)
  if (!Number.isFinite(value)) return expected('a finite number')
  // A spreadsheet shows an id of 12 digits or more as `4.00638E+12`, and saves it so.
  const [, fraction = '', exponent = 0] = /^-?\d(?:\.(\d+))?E\+(\d\d)$/.exec(plain) ?? []
  if (column.type === 'integer' && Number(exponent) > Math.max(10, fraction.length))
    return expected('an integer with all its digits')
  const [, digits, zeros] = /^(-?\d+)(\.0+)?$/.exec(plain) ?? []
  // A large float is also written with `.0`, and has the same digits when it is read.
  const isFloat =
    digits === undefined ||
    (zeros !== undefined && (`${value}` === digits || BigInt(value) === BigInt(digits)))
  // A float may be rounded, but a number that is meant as an integer must be exact.
  const mustBeExact = column.type === 'integer' || !isFloat
  if (!mustBeExact || Number.isSafeInteger(value)) return value
  if (!Number.isInteger(value)) return expected('an integer')
  return new Ambiguity(
    ", which is past 2^53 and would be rounded; use the type 'bigint' or 'string'",
  )
}

const parsers: Record<ColumnType, (text: string, column: Column) => unknown> = {
  string: (text) => text.normalize('NFC'),
  number: parseNumber,
  integer: parseNumber,
  bigint(text, column) {
    const plain = numberText(text, column)
    if (plain instanceof BadRecord) return plain
    const digits = /^(-?\d+)(\.0*)?$/.exec(plain)?.[1]
    return digits === undefined ? expected('an integer with all its digits') : BigInt(digits)
  },
  boolean: (text) => booleans.get(text.toLowerCase()) ?? expected('true, false, yes, no, 1 or 0'),
  date(cell, { dateOrder, yearMin }) {
    const text = withCentury(cell, yearMin)
    // Without a known order, a date is accepted if it has only one valid reading, or if both readings agree.
    const one = parseInstant(text, dateOrder ?? 'dmy')
    const other = dateOrder || /^\d{4}/.test(text) ? one : parseInstant(text, 'mdy')
    const atMs = one ?? other
    if (atMs !== undefined && atMs === (other ?? one)) return new Date(atMs)
    if (atMs !== undefined)
      return new Ambiguity(
        ", in which the day or the month can be first; set dateOrder: 'dmy' or 'mdy'",
      )
    if (/^\d{5}([.,]\d+)?$/.test(text))
      return expected('a date, and not the serial number of a spreadsheet; export it as a date')
    if (yearMin === undefined && isDate(withCentury(text, 2000)))
      return new Ambiguity(
        ', whose year has two digits; if the year is last, set yearMin to the earliest that it can be, such as 2000',
      )
    const order = dateOrder ? `, or in the dateOrder '${dateOrder}'` : ''
    return expected(`a date that exists, in a form such as 2026-01-31 or 31 Jan 2026${order}`)
  },
}

/** Converts fields of records that are objects already: those of JSON, Parquet and partition folders. */
export function createFieldConverter(
  types: Readonly<Record<string, ColumnType>>,
  { decimal = '.', dateOrder, yearMin }: InputOptions,
): (batch: Batch) => void {
  const columns = Object.entries(types).map(([name, type]) => ({
    name,
    type,
    ofText: createCellParser({ name, type, decimal, dateOrder, yearMin }),
    ofValue: createCellParser({ name, type, decimal: '.' }),
  }))
  const declared = new Map(columns.map(({ name }) => [normalizeName(name), name]))
  /** The declared name that each key resembles. Bounded, because keys can be data. */
  const resembled = new Map<string, string | undefined>()
  function findOtherSpelling(record: object, name: string): string | undefined {
    if (resembled.size > 10_000) resembled.clear()
    return Object.keys(record).find((key) => {
      if (!resembled.has(key)) resembled.set(key, declared.get(normalizeName(key)))
      return resembled.get(key) === name && !Object.hasOwn(types, key)
    })
  }
  function convertRecord(record: unknown): unknown {
    if (typeof record !== 'object' || record === null || Array.isArray(record))
      return new BadRecord(`the record is ${shownType(record)}; expected an object, for types`)
    for (const { name, type, ofText, ofValue } of columns) {
      const field = Object.hasOwn(record, name) ? (record as Row)[name] : undefined
      if (typeof field === type && type !== 'string') continue
      const spelling = field === undefined ? findOtherSpelling(record, name) : undefined
      if (spelling !== undefined)
        return new Ambiguity(
          `types has the column "${name}", and the record spells it "${spelling}"`,
        )
      if (type === 'bigint' && Number.isInteger(field) && !Number.isSafeInteger(field))
        return new BadRecord(
          `the column "${name}" is a floating-point number past 2^53; expected an integer with all its digits`,
        )
      const text = field instanceof Date ? field.toJSON() : (field ?? '')
      if (typeof text === 'object')
        return new BadRecord(
          `the column "${name}" is ${shownType(field)}; expected the type ${type}`,
        )
      const value = (typeof field === 'string' ? ofText : ofValue)(`${text}`)
      if (value instanceof BadRecord) return value
      ;(record as Row)[name] = value
    }
    return record
  }
  return (batch) => {
    for (let index = 0; index < batch.length; index++)
      if (isRecord(batch[index])) batch[index] = convertRecord(batch[index])
  }
}
