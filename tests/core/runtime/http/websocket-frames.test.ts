import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { FrameBoundaries } from '../../../../src/core/runtime/http/websocket-frames.ts'

const runs = { seed: 31, numRuns: 100 * Number(process.env.HOLDFAST_FUZZ ?? 1) }

function frame(length: number, isMasked: boolean): Buffer {
  const extended = Buffer.alloc(length > 65_535 ? 8 : length > 125 ? 2 : 0)
  if (extended.length === 8) extended.writeBigUInt64BE(BigInt(length))
  if (extended.length === 2) extended.writeUInt16BE(length)
  const short = { 8: 127, 2: 126 }[extended.length] ?? length
  const head = Buffer.of(0x82, short | (isMasked ? 0x80 : 0))
  // The payload looks like Close frames.
  return Buffer.concat([head, extended, Buffer.alloc((isMasked ? 4 : 0) + length, 0x88)])
}

it('DS-2: finds the end of the current frame, wherever the stream is cut', async () => {
  const frames = fc.tuple(fc.constantFrom(0, 1, 125, 126, 65_535, 65_536), fc.boolean())
  const property = fc.property(
    fc.array(frames, { minLength: 1, maxLength: 4 }),
    fc.nat(),
    fc.nat(16),
    (shapes, index, into) => {
      const all = shapes.map((shape) => frame(...shape))
      const start = Buffer.concat(all.slice(0, index % all.length)).length
      const size = all[index % all.length]?.length ?? 0
      const cutoff = start + Math.min(into, size)
      const [stream, boundaries] = [Buffer.concat(all), new FrameBoundaries()]
      expect(boundaries.read(stream.subarray(0, cutoff), false)).toBe(cutoff)
      expect(cutoff + boundaries.read(stream.subarray(cutoff), true)).toBe(
        into === 0 ? start : start + size,
      )
      expect([boundaries.isBetweenFrames, boundaries.hasClosed]).toEqual([true, false])
    },
  )
  await fc.assert(property, runs)
})

it('SC-9: reads arbitrary bytes to their end', async () => {
  const property = fc.property(fc.array(fc.uint8Array({ maxLength: 40 })), (chunks) => {
    const boundaries = new FrameBoundaries()
    for (const chunk of chunks) expect(boundaries.read(chunk, false)).toBe(chunk.length)
  })
  await fc.assert(property, runs)
})
