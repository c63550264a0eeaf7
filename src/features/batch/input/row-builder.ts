/**
 * Makes records from lists of values. This runs for every row, and is written for V8: each of the first assignments has its
 * own inline cache, where one assignment in a loop would look every name up.
 */

export type Row = Record<string, unknown>

/** V8 compares such strings by address. Making one costs more than a lookup, so it suits strings that are used often. */
export function intern(text: string): string {
  const holder: Row = Object.create(null)
  holder[text] = 0
  return Object.keys(holder)[0] as string
}

/** Makes the records of a range of rows from columns, without a list of values for each. */
export function buildRows(
  names: readonly string[],
  columns: readonly ArrayLike<unknown>[],
  first: number,
  count: number,
): Row[] {
  const { length } = names
  const [a = '', b = '', c = '', d = '', e = '', f = '', g = '', h = ''] = names
  const [as = [], bs = [], cs = [], ds = [], es = [], fs = [], gs = [], hs = []] = columns
  const hasProto = names.includes('__proto__')
  const rows: Row[] = new Array(count)
  for (let at = first; at < first + count; at++) {
    // An assignment to `__proto__` would set the prototype, unless the property is there.
    const row: Row = hasProto ? emptyRow(names) : {}
    if (length > 0) row[a] = as[at]
    if (length > 1) row[b] = bs[at]
    if (length > 2) row[c] = cs[at]
    if (length > 3) row[d] = ds[at]
    if (length > 4) row[e] = es[at]
    if (length > 5) row[f] = fs[at]
    if (length > 6) row[g] = gs[at]
    if (length > 7) row[h] = hs[at]
    for (let index = 8; index < length; index++) row[names[index] as string] = columns[index]?.[at]
    rows[at - first] = row
  }
  return rows
}

const emptyRow = (names: readonly string[]): Row =>
  Object.fromEntries(names.map((name) => [name, null]))

/** @returns a function whose record has `values[index]` under `names[index]`. */
export function createRowBuilder(names: readonly string[]): (values: readonly unknown[]) => Row {
  if (names.includes('__proto__'))
    return (values) => Object.fromEntries(names.map((name, index) => [name, values[index]]))
  const { length } = names
  const keys = names.map(intern)
  const [a = '', b = '', c = '', d = '', e = '', f = '', g = '', h = ''] = keys
  return (values) => {
    const row: Row = {}
    if (length > 0) row[a] = values[0]
    if (length > 1) row[b] = values[1]
    if (length > 2) row[c] = values[2]
    if (length > 3) row[d] = values[3]
    if (length > 4) row[e] = values[4]
    if (length > 5) row[f] = values[5]
    if (length > 6) row[g] = values[6]
    if (length > 7) row[h] = values[7]
    for (let index = 8; index < length; index++) row[keys[index] as string] = values[index]
    return row
  }
}
