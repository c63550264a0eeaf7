/**
 * The join semilattice under all CRDTs: an entry is a key with cells, and of two cells with one tag the greater wins.
 * So merging is idempotent, commutative and associative. An entry always travels whole.
 */
import { isCount, isList, isText, textBytes } from '../gossip/wire.ts'

/** A `value` that is a number makes a tombstone: it is the wall-clock time of the deletion. */
export type Cell = readonly [tag: string, version: number, value: string | number]
/** Cells are sorted by tag, and no tag comes twice. */
export type Entry = readonly [key: string, cells: readonly Cell[]]

export const keyLengthMax = 1_024
export const valueLengthMax = 65_536

export function isLive(cell: Cell): boolean {
  return typeof cell[2] === 'string'
}

function wins(cell: Cell, other: Cell): boolean {
  if (cell[1] !== other[1]) return cell[1] > other[1]
  if (isLive(cell) !== isLive(other)) return isLive(other)
  return cell[2] > other[2]
}

/** Preserves the object identity of local cells that win. */
export function join(local: readonly Cell[], others: readonly Cell[]): Cell[] {
  const joined: Cell[] = []
  let index = 0
  for (const other of others) {
    let cell = local[index]
    for (; cell !== undefined && cell[0] < other[0]; cell = local[++index]) joined.push(cell)
    if (cell?.[0] === other[0]) {
      joined.push(wins(other, cell) ? other : cell)
      index += 1
    } else joined.push(other)
  }
  return index < local.length ? joined.concat(local.slice(index)) : joined
}

/** An upper bound for its JSON. */
export function entryBytes([key, cells]: Entry): number {
  let bytes = textBytes(key) + 5
  for (const [tag, , value] of cells) {
    bytes += textBytes(tag) + 19 + (typeof value === 'string' ? textBytes(value) : 17)
  }
  return bytes
}

export function isEntry(entry: Entry): boolean {
  if (!Array.isArray(entry) || !isText(entry[0], keyLengthMax)) return false
  const cells: readonly Cell[] = entry[1]
  const isInOrder = (cell: Cell, index: number) =>
    index === 0 || (cells[index - 1] as Cell)[0] < cell[0]
  return isList(cells, Infinity, isCell) && cells.every(isInOrder)
}

function isCell(cell: Cell): boolean {
  if (!Array.isArray(cell) || cell.length !== 3) return false
  return (
    isText(cell[0], 200) &&
    isCount(cell[1]) &&
    (isText(cell[2], valueLengthMax) || isCount(cell[2]))
  )
}
