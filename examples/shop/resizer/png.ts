/**
 * PNG (RFC 2083) as a canvas writes it: 8 bits, RGB or RGBA, not interlaced. It spares the example a native package; a real
 * shop takes an image library.
 */
import { promisify } from 'node:util'
import { crc32, deflateSync, inflate } from 'node:zlib'
import { InvalidArgumentError } from 'holdfast/ports'

export interface Bitmap {
  readonly width: number
  readonly height: number
  readonly channels: 3 | 4
  /** Row by row. */
  readonly pixels: Uint8Array
}

const signature = Buffer.from('89504e470d0a1a0a', 'hex')
const sideMax = 4_096

/** Reads only the header. @throws {InvalidArgumentError} */
export function sizeOf(png: Buffer): Omit<Bitmap, 'pixels'> {
  const isPng = png.length > 33 && signature.equals(png.subarray(0, 8))
  if (!isPng || png[24] !== 8 || (png[25] !== 2 && png[25] !== 6) || png[28] !== 0) {
    throw new InvalidArgumentError(
      'the photo has another format; expected a PNG in 8-bit RGB or RGBA, not interlaced',
    )
  }
  const [width, height] = [png.readUInt32BE(16), png.readUInt32BE(20)]
  if (Math.min(width, height) < 1 || Math.max(width, height) > sideMax) {
    throw new InvalidArgumentError(
      `the photo is ${width} × ${height}; expected sides of 1 to ${sideMax}`,
    )
  }
  return { width, height, channels: png[25] === 2 ? 3 : 4 }
}

/** The rows as they are stored, each behind the byte that names its filter. @throws {InvalidArgumentError} */
export async function filteredRows(png: Buffer): Promise<Buffer> {
  const { width, height, channels } = sizeOf(png)
  const parts: Buffer[] = []
  for (let at = 8; at + 12 <= png.length; at += 12 + png.readUInt32BE(at)) {
    if (png.toString('latin1', at + 4, at + 8) === 'IDAT')
      parts.push(png.subarray(at + 8, at + 8 + png.readUInt32BE(at)))
  }
  const maxOutputLength = (width * channels + 1) * height
  const rows = await promisify(inflate)(Buffer.concat(parts), { maxOutputLength }).catch(() => {})
  if (rows?.length === maxOutputLength) return rows
  throw new InvalidArgumentError(`the photo is damaged; expected ${width} × ${height} pixels`)
}

export async function decode(png: Buffer): Promise<Bitmap> {
  const { width, height, channels } = sizeOf(png)
  const filtered = await filteredRows(png)
  const stride = width * channels
  // Above the first row lies a row of zeros.
  const pixels = new Uint8Array(stride * (height + 1))
  for (let source = 0, target = stride; source < filtered.length;) {
    const filter = filtered[source++] ?? 0
    for (let x = 0; x < stride; x++, target++) {
      const left = x < channels ? 0 : (pixels[target - channels] ?? 0)
      const corner = x < channels ? 0 : (pixels[target - stride - channels] ?? 0)
      pixels[target] =
        (filtered[source++] ?? 0) + predicted(filter, left, pixels[target - stride] ?? 0, corner)
    }
  }
  return { width, height, channels, pixels: pixels.subarray(stride) }
}

function predicted(filter: number, left: number, above: number, corner: number): number {
  if (filter === 0) return 0
  if (filter === 1) return left
  if (filter === 2) return above
  if (filter === 3) return (left + above) >> 1
  const toLeft = Math.abs(above - corner)
  const toAbove = Math.abs(left - corner)
  const toCorner = Math.abs(left + above - 2 * corner)
  if (toLeft <= toAbove && toLeft <= toCorner) return left
  return toAbove <= toCorner ? above : corner
}

export function encode({ width, height, channels, pixels }: Bitmap): Buffer {
  const stride = width * channels
  const rows = Buffer.alloc((stride + 1) * height)
  for (let y = 0; y < height; y++)
    rows.set(pixels.subarray(y * stride, (y + 1) * stride), y * (stride + 1) + 1)
  const header = Buffer.from([...word(width), ...word(height), 8, channels === 3 ? 2 : 6, 0, 0, 0])
  return Buffer.concat([
    signature,
    chunk('IHDR', header),
    chunk('IDAT', deflateSync(rows)),
    chunk('IEND', Buffer.alloc(0)),
  ])
}

function chunk(type: string, data: Buffer): Buffer {
  const body = Buffer.concat([Buffer.from(type), data])
  return Buffer.concat([word(data.length), body, word(crc32(body))])
}

const word = (value: number): Uint8Array =>
  Uint8Array.of(value >>> 24, value >>> 16, value >>> 8, value)
