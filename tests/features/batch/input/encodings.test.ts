/** Files that are not UTF-8: each reader takes the named encoding, and guesses none. */
import { describe, expect, it } from 'vitest'
import { csv, jsonLines } from '../../../../src/api/compute.ts'
import { read, rowsOf } from './reading.ts'

const bytesOf = (text: string) => Buffer.from(text, 'latin1')

const words = [
  // The second byte of 乗 is a backslash, and that of 亅 is a bar.
  { encoding: 'gbk', raw: '\x81\x7c\xd6\xa7\x81\x5c', word: '亅支乗' },
  { encoding: 'shift_jis', raw: '\x95\x5c', word: '表' },
  { encoding: 'windows-1250', raw: '\xa3\xf3d\x9f', word: 'Łódź' },
  { encoding: 'windows-1251', raw: '\xce\xed', word: 'Он' },
  { encoding: 'windows-1252', raw: '5 \x80', word: '5 €' },
]

const formats = [
  { name: 'CSV', input: csv, line: 3, text: (x: string) => `id|x\na|b\nc|"${x}"\nd|${x}\n` },
  {
    name: 'JSON Lines',
    input: jsonLines,
    line: 2,
    text: (x: string) => `{"x":"b"}\n{"x":"${x}"}\n{"x":"${x}"}\n`,
  },
  {
    name: 'a JSON array',
    input: jsonLines,
    line: 2,
    text: (x: string) => `[\n{"x":"b"},\n{"x":"${x}"},\n{"x":"${x}"}\n]`,
  },
]

describe.each(formats)('$name', ({ input, line, text }) => {
  const convert = (row: Record<string, unknown>) => row.x

  it.each(words)('in $encoding needs the option, in spite of skipMax', async (sample) => {
    const { encoding, raw, word } = sample
    const bytes = bytesOf(text(raw))
    for (const splitBytes of [5, 1_000]) {
      const failure = read(input('a', { splitBytes, skipMax: 9 }), bytes)
      await expect(failure).rejects.toThrow(/^a:\d: .*not UTF-8; set the option encoding/)
      const found = await rowsOf(input('a', { splitBytes, encoding }), bytes, { convert })
      expect(found).toEqual(['b', word, word])
    }
  })

  it('names the place of damaged UTF-8, which skipMax skips once the encoding is named', async () => {
    const bytes = bytesOf(text('caf\xc3'))
    await expect(read(input('a'), bytes)).rejects.toThrow(`a:${line}: `)
    const found = await read(input('a', { encoding: 'utf-8', skipMax: 2 }), bytes, { convert })
    expect(found).toMatchObject({ rows: ['b'], skipped: 2 })
  })

  it('in UTF-16 without a byte order mark needs the option', async () => {
    const bytes = Buffer.from(text('é'), 'utf16le')
    await expect(read(input('a'), bytes)).rejects.toThrow(/^a:1: .*option encoding/)
    const found = await rowsOf(input('a', { encoding: 'utf-16le' }), bytes, { convert })
    expect(found).toEqual(['b', 'é', 'é'])
  })
})

it('takes no record for the header if the header below a title cannot be read', async () => {
  const input = csv('a', { encoding: 'utf-8', skipMax: 9 })
  const bytes = bytesOf('Our stock\nsku,gr\xf6\xdfe\ntea,big\nmug,small\n')
  await expect(read(input, bytes)).rejects.toThrow('a:2: the line is not UTF-8')
})
