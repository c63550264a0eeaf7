/**
 * Numbers as people and spreadsheets write them: `1.234,5`, `1 234.5`, `1'234`, `(12)`, `12-`, `−12`.
 */

export type Decimal = '.' | ','

const sign = /^(?:\((.+)\)|-(.+)|(.+)-|\+?(.+))$/s
const forms = {
  '.': /^(\d*|[1-9]\d{0,2}(?:([, '])\d{3})(?:\2\d{3})*|[1-9]\d?(?:,\d\d)+,\d{3})(?:\.(\d*))?(e[+-]?\d+)?$/i,
  ',': /^(\d*|[1-9]\d{0,2}(?:([. '])\d{3})(?:\2\d{3})*)(?:,(\d*))?(e[+-]?\d+)?$/i,
}

/** @returns the number as JavaScript writes it, or `undefined` if it is none with this decimal separator. */
export function normalizeNumber(cell: string, decimal: Decimal): string | undefined {
  if (cell.length > 400) return undefined
  const text = cell
    .replace(/[０-９，．＋－]/g, (wide) => wide.normalize('NFKC'))
    .replace(/\s/g, ' ')
    .replace(/[−–]/g, '-')
    .replaceAll('’', "'")
  const [, bracketed, leading, trailing, positive] = sign.exec(text) ?? []
  const digits = bracketed ?? leading ?? trailing ?? positive ?? ''
  const [, whole = '', , fraction = '', exponent = ''] = forms[decimal].exec(digits) ?? []
  if (whole === '' && fraction === '') return undefined
  const minus = positive === undefined ? '-' : ''
  return `${minus}${whole.replace(/\D/g, '') || 0}${fraction && `.${fraction}`}${exponent}`
}

export const isNumber = (cell: string): boolean =>
  (normalizeNumber(cell, '.') ?? normalizeNumber(cell, ',')) !== undefined

/** The separator with which more of the cells are numbers. */
export function detectDecimal(cells: readonly string[]): Decimal | undefined {
  let lead = 0
  for (const cell of cells) {
    if (!/[.,]/.test(cell)) continue
    if (normalizeNumber(cell, '.') !== undefined) lead += 1
    if (normalizeNumber(cell, ',') !== undefined) lead -= 1
  }
  if (lead === 0) return undefined
  return lead > 0 ? '.' : ','
}
