/** What the property tests of the reply parsers share. */
import process from 'node:process'
import * as fc from 'fast-check'

/** `HOLDFAST_SEEDS` sets the number of cases. */
export const runs: fc.Parameters<unknown> & { examples?: never } = {
  seed: 1,
  numRuns: Number(process.env.HOLDFAST_SEEDS ?? 40),
}

export const splitPoints: fc.Arbitrary<number[]> = fc.array(fc.nat(), { maxLength: 30 })
export const garbage: fc.Arbitrary<Buffer> = fc
  .uint8Array({ maxLength: 200 })
  .map((bytes) => Buffer.from(bytes))

/** Without any cut, every byte is a chunk. */
export function chunksOf(bytes: Buffer, places: readonly number[]): Buffer[] {
  const inner =
    places.length === 0 ? [...bytes.keys()] : places.map((at) => at % (bytes.length + 1))
  const ends = [...inner.toSorted((one, other) => one - other), bytes.length]
  return ends.map((end, index) => bytes.subarray(ends[index - 1] ?? 0, end))
}

/** Overwrites some bytes of a valid message, which reaches deeper into a parser than random bytes do. */
export function damaged(bytes: Buffer, places: readonly number[], noise: Buffer): Buffer {
  const copy = Buffer.from(bytes)
  for (const [index, at] of places.slice(0, 4).entries())
    copy[at % copy.length] = noise[index] ?? 255
  return copy
}
