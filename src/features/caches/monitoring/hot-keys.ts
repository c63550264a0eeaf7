/**
 * Finds the most frequent keys among weighted samples, in bounded memory (the Misra-Gries summary). When the table is full, its
 * median is subtracted from every key, so an estimate can be too low by 1/128 of all reads.
 */

export interface HotKey {
  /** As it is stored. */
  readonly key: string
  readonly reads: number
}

export type KeyTable = Map<string, { reads: number; samples: number }>

const keysMax = 256
const listedMax = 10
/** One sample can stand for thousands of reads, so it does not make a key hot. */
const samplesMin = 3

function add(table: KeyTable, key: string, reads: number, samples: number): void {
  const entry = table.get(key)
  if (entry === undefined) table.set(key, { reads, samples })
  else {
    entry.reads += reads
    entry.samples += samples
  }
}

export function addSample(table: KeyTable, key: string, reads: number): void {
  add(table, key, reads, 1)
  if (table.size < keysMax) return
  const sorted = Float64Array.from(table.values(), (entry) => entry.reads).sort()
  for (const [other, entry] of table) {
    entry.reads -= sorted[keysMax / 2] as number
    if (entry.reads <= 0) table.delete(other)
  }
}

export function listHotKeys(tables: readonly KeyTable[]): HotKey[] {
  const merged: KeyTable = new Map()
  for (const table of tables)
    for (const [key, { reads, samples }] of table) add(merged, key, reads, samples)
  return [...merged]
    .flatMap(([key, { reads, samples }]) => (samples < samplesMin ? [] : { key, reads }))
    .sort((a, b) => b.reads - a.reads)
    .slice(0, listedMax)
}
