/**
 * Mutation fuzzing: damaged copies of a good input, from the seed of the property tests. `HOLDFAST_FUZZ=100` makes a hundred
 * times as many, and `npm run test:search` does so with new seeds.
 */
import * as fc from 'fast-check'

export const fuzzRuns = (count: number) => ({
  numRuns: count * Number(process.env.HOLDFAST_FUZZ ?? 1),
})

const byte = fc.oneof(fc.nat(255), fc.constantFrom(0, 1, 10, 13, 0x7f, 0x80, 0xff))

/** Good input with up to three places replaced, inserted, removed or repeated, or unchanged. */
export const damaged = (good: fc.Arbitrary<Uint8Array>): fc.Arbitrary<Buffer> =>
  fc
    .tuple(
      good,
      fc.array(
        fc.tuple(fc.noBias(fc.nat()), fc.array(byte, { maxLength: 4 }), fc.nat(3), fc.nat(9)),
        { maxLength: 3 },
      ),
    )
    .map(([bytes, edits]) =>
      edits.reduce((before, [position, added, removed, kind]) => {
        const at = position % (before.length + 1)
        const [head, rest] = [before.subarray(0, at), before.subarray(at)]
        if (kind === 9) return head
        if (kind === 8) return Buffer.concat([head, rest.subarray(0, 20), rest])
        return Buffer.concat([
          head,
          Buffer.from(added),
          rest.subarray(kind < 6 ? added.length : removed),
        ])
      }, Buffer.from(bytes)),
    )

/** The lengths of chunks, which `cut` uses in turn. */
export const chunkLengths = fc.array(fc.integer({ min: 1, max: 40 }), { minLength: 1 })

export function cut(bytes: Buffer, lengths: readonly number[]): Buffer[] {
  const chunks: Buffer[] = []
  for (let at = 0; at < bytes.length; at += chunks.at(-1)?.length ?? 0)
    chunks.push(bytes.subarray(at, at + (lengths[chunks.length % lengths.length] as number)))
  return chunks
}

/** Each has up to three places where bytes are replaced, inserted or removed, and none equals the good one. */
export async function damagedCopies(good: Uint8Array, count: number): Promise<Buffer[]> {
  const at = fc.nat(good.length - 1)
  // Most keep the length, or the outermost check would refuse nearly all.
  const edit = fc.oneof(
    { weight: 4, arbitrary: fc.tuple(at, fc.constant(1), fc.tuple(byte)) },
    { weight: 1, arbitrary: fc.tuple(at, fc.nat(8), fc.array(byte, { maxLength: 8 })) },
  )
  const drawn = await fc.sample(fc.array(edit, { minLength: 1, maxLength: 3 }), {
    ...fuzzRuns(count),
    plugins: [fc.unbiased()],
  })
  return drawn
    .map((edits) => {
      const bytes = [...good]
      for (const [start, removed, added] of edits) bytes.splice(start, removed, ...added)
      return Buffer.from(bytes)
    })
    .filter((bytes) => !bytes.equals(good))
}

const junk = [
  null,
  true,
  -1,
  0.5,
  2 ** 31,
  2 ** 53,
  1e308,
  '',
  '__proto__',
  [],
  [null],
  [[]],
  {},
  { length: 2 ** 20 },
  { length: 2 ** 31 },
]

/** The JSON text with one part replaced or removed. @param fraction gives seeded numbers from 0 to 1. */
export function damagedJson(text: string, fraction: () => number): string {
  const pick = <Value>(values: readonly Value[]) => values[Math.floor(fraction() * values.length)]
  const root = { value: JSON.parse(text) }
  const places: [holder: Record<string, unknown>, key: string][] = []
  const visit = (holder: Record<string, unknown>): void => {
    for (const [key, part] of Object.entries(holder)) {
      places.push([holder, key])
      if (typeof part === 'object' && part !== null) visit(part as Record<string, unknown>)
    }
  }
  visit(root)
  const [holder = root, key = 'value'] = pick(places) ?? []
  Object.assign(holder, { [key]: pick([...junk, undefined]) })
  return JSON.stringify(root.value) ?? ''
}
