import { expect, it } from 'vitest'
import { frameReader } from '../../../../src/core/runtime/framing/frame-reader.ts'

function framed(...bodies: Uint8Array[]): Uint8Array {
  const pieces = bodies.flatMap((body) => [
    Uint8Array.of(body.length >> 8, body.length & 255),
    body,
  ])
  return new Uint8Array(Buffer.concat(pieces))
}

function read(pieces: readonly Uint8Array[], max = 70_000): Uint8Array[] {
  const bodies: Uint8Array[] = []
  const reader = frameReader({
    lengthBytes: 2,
    bodyBytesMax: () => max,
    accept: (body) => bodies.push(body.slice()),
    tooLong: (length) => new RangeError(`${length}`),
  })
  for (const piece of pieces) reader.push(piece)
  return bodies
}

it('frames are whole wherever the stream was cut', () => {
  const bodies = [0, 1, 5, 300, 0, 2].map((length, at) => new Uint8Array(length).fill(at + 1))
  const whole = framed(...bodies)
  for (const size of [1, 2, 3, 7, 100, whole.length]) {
    const pieces: Uint8Array[] = []
    for (let at = 0; at < whole.length; at += size) pieces.push(whole.slice(at, at + size))
    expect(read(pieces)).toEqual(bodies)
  }
})

it('a frame that is too long is refused before a byte of it is kept', () => {
  expect(() => read([Uint8Array.of(0, 11)], 10)).toThrow(RangeError)
  expect(() => read([Uint8Array.of(0), Uint8Array.of(11)], 10)).toThrow(RangeError)
  expect(read([framed(new Uint8Array(10))], 10)).toHaveLength(1)
})

it('a long body that comes in pieces is whole, and its head can carry more than a length', () => {
  const body = Uint8Array.from({ length: 3_000_000 }, (_, at) => at % 251)
  const frame = Uint8Array.of(0, 45, 198, 192, 7)
  const heard: unknown[] = []
  const reader = frameReader({
    lengthBytes: 4,
    headBytes: 5,
    bodyBytesMax: () => 4_000_000,
    accept: (whole, head, at) => heard.push([head[at + 4], Buffer.compare(whole, body)]),
    tooLong: (length) => new RangeError(`${length}`),
  })
  reader.push(frame)
  for (let at = 0; at < body.length; at += 65_537) reader.push(body.slice(at, at + 65_537))
  reader.push(Uint8Array.of(0, 0, 0, 0, 9))
  expect(heard).toEqual([
    [7, 0],
    [9, Buffer.compare(new Uint8Array(0), body)],
  ])
})
