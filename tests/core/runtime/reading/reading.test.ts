import { gzipSync } from 'node:zlib'
import { describe, expect, test } from 'vitest'
import { nodeDisk } from '../../../../src/core/runtime/nodejs/disk.ts'
import { decompress, peekHead } from '../../../../src/core/runtime/reading/compression.ts'
import { encodingOf } from '../../../../src/core/runtime/reading/encoding.ts'
import { blockDecoder, type Line, splitLines } from '../../../../src/core/runtime/reading/lines.ts'
import { parseJson } from '../../../../src/core/runtime/text/exact-json.ts'

async function linesOf(
  bytes: Uint8Array,
  step = 1,
  options: { encoding?: string; lineBytesMax?: number } = {},
) {
  const { head, all } = await peekHead(decompress([bytes], { name: 'file', disk: nodeDisk() }), 3)
  const encoding = await encodingOf(head, options.encoding)
  const decoder = blockDecoder({ ...options, name: 'file', encoding })
  const blocks: Line[] = []
  for await (const chunk of all) {
    for (let at = 0; at < chunk.length; at += step)
      blocks.push(...decoder.push(chunk.subarray(at, at + step)))
  }
  return [...blocks, ...decoder.end()].flatMap((block) =>
    typeof block === 'string' ? splitLines(block) : `! ${block.reason}`,
  )
}

const lines = ['café,5 €', '', '“tea” 🍵,7']
const text = `${lines.join('\n')}\n`
const utf16 = (content: string) => Buffer.from(content, 'utf16le')
const utf32 = (content: string) =>
  new Uint8Array(Uint32Array.from(content, (one) => one.codePointAt(0) ?? 0).buffer)
/** `text`, compressed by the zstd command. */
const zstd = Buffer.from('KLUv/QRY8QAAY2Fmw6ksNSDigqwKCuKAnHRlYeKAnSDwn421LDcKe3t9ng==', 'base64')

describe('lines', () => {
  test.each(
    Object.entries({
      'UTF-8': Buffer.from(text),
      'a byte order mark': Buffer.from(`\uFEFF${text}`),
      'concatenated files with marks': Buffer.from(`\uFEFF${lines.join('\n\uFEFF')}`),
      CRLF: Buffer.from(text.replaceAll('\n', '\r\n')),
      CR: Buffer.from(text.replaceAll('\n', '\r')),
      'Ctrl-Z at the end': Buffer.from(`${text}\x1a`),
      'UTF-16LE': utf16(`\uFEFF${text}`),
      'UTF-16BE': utf16(`\uFEFF${text}`).swap16(),
      gzip: gzipSync(text),
      'two gzip members': Buffer.concat([gzipSync(`${lines[0]}\n\n`), gzipSync(`${lines[2]}`)]),
      'gzip of gzip of UTF-16': gzipSync(gzipSync(utf16(`\uFEFF${text}`))),
      zstd,
    }),
  )('reads %s, however the bytes arrive', async (_name, bytes) => {
    for (const step of [1, 3, 1_000]) expect(await linesOf(bytes, step)).toEqual(lines)
  })

  test('keeps characters and CRLF whole across chunks', async () => {
    const bytes = utf16(text.replaceAll('\n', '\r\n'))
    for (const step of [1, 3]) {
      expect(await linesOf(bytes, step, { encoding: 'utf-16le' })).toEqual(lines)
    }
    const many = Array.from({ length: 30_000 }, (_, index) => 'é'.repeat(index % 3))
    expect(await linesOf(Buffer.from(`${many.join('\r\n')}\r\n`), 4_099)).toEqual(many)
  })

  test('reads Windows-1252 with its euro sign and quotes', async () => {
    const bytes = Buffer.from('caf\xe9,5 \x80\n\x93tea\x94', 'latin1')
    expect(await linesOf(bytes, 1, { encoding: 'windows-1252' })).toEqual(['café,5 €', '“tea”'])
  })

  test('reports each line that is not UTF-8, and reads on', async () => {
    const bytes = Buffer.from('caf\xc3\xa9\ncaf\xe9\nb', 'latin1')
    expect(await linesOf(bytes)).toEqual(['café', '! the line is not UTF-8', 'b'])
  })

  test('lets a byte order mark override the named encoding', async () => {
    expect(await linesOf(Buffer.from(`\uFEFF${text}`), 1, { encoding: 'gbk' })).toEqual(lines)
  })

  test('names the line of damaged UTF-16, and refuses UTF-32', async () => {
    for (const step of [1, 3, 1_000]) {
      const damaged = linesOf(utf16('\uFEFFa\nb\nc\udc00\nd'), step)
      await expect(damaged).rejects.toThrow(/file:3: the line is not UTF-16LE.*option encoding/)
    }
    await expect(linesOf(utf32(`\uFEFF${text}`))).rejects.toThrow('UTF-32')
  })

  test('reports a long line once, and reads on', async () => {
    const bytes = Buffer.from(`12345\r\n123456\r\n${'x'.repeat(40)}\nend`)
    const long = '! the line has more than 5 bytes; expected at most that many'
    for (const step of [1, 7, 100]) {
      const found = await linesOf(bytes, step, { lineBytesMax: 5, encoding: 'utf-8' })
      expect(found).toEqual(['12345', long, long, 'end'])
    }
  })

  test('refuses files that are cut off, and names other containers', async () => {
    for (const bytes of [gzipSync(text), zstd, utf16(`\uFEFF${text}`)])
      await expect(linesOf(bytes.subarray(0, -5))).rejects.toMatchObject({ code: 'corrupt-data' })
    await expect(linesOf(Buffer.from('\xfd7zXZ\0\0', 'latin1'))).rejects.toThrow('with xz')
    await expect(linesOf(Buffer.from('PK\x03\x04[Content_Types].xml'))).rejects.toThrow('.xlsx')
  })
})

describe('JSON', () => {
  test('keeps integers past 2^53 exact, and leaves everything else as it is', () => {
    const json =
      '{"a":[9007199254740993,-1234567890123456789,9007199254740991],"b":" 1234567890123456789\\"","c":0.12345678901234567890,"d":"\\u00001","e":1e21}'
    expect(parseJson(json)).toEqual({
      ...JSON.parse(json),
      a: [9007199254740993n, -1234567890123456789n, 9007199254740991],
    })
    expect(parseJson('9007199254740993', { bigIntegers: 'string' })).toBe('9007199254740993')
    expect(parseJson('9007199254740993', { bigIntegers: 'number' })).toBe(2 ** 53)
    expect(() => parseJson('{ 9007199254740993 :1}')).toThrow(SyntaxError)
  })

  test('limits nesting, but not brackets in strings', () => {
    const nested = (depth: number) => '['.repeat(depth) + ']'.repeat(depth)
    expect(parseJson(nested(512))).toHaveLength(1)
    expect(() => parseJson(nested(513))).toThrow('more than 512 levels')
    expect(parseJson(`"${nested(600)}"`)).toHaveLength(1_200)
  })
})
