import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import { expect, it, onTestFinished } from 'vitest'
import {
  guessFormat,
  readHistory,
} from '../../../../src/testing/verification/formats/history-file.ts'
import { withHistory } from '../../../../src/tools/cli/check/history-input.ts'

const events = [
  { process: 0, type: 'invoke', f: 'write', value: 'a}"' },
  { process: 0, type: 'info', f: 'write', value: 'a}"' },
]
const lines = (list, end = '\n') => list.map((event) => JSON.stringify(event) + end).join('')
const columns = (prefix) =>
  `${prefix}0\t:invoke\t:write\t"a}\\""\n${prefix}0\t:info\t:write\t"a}\\""\t:timeout\n`

function read(content, encoding?: string) {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-history-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  writeFileSync(join(folder, 'history'), content)
  const readAll = (start, all) => [...readHistory(all, guessFormat(start))]
  return withHistory(join(folder, 'history'), readAll, encoding)
}

it.each([
  ['a byte order mark and CRLF', `\uFEFF${lines(events, '\r\n')}`],
  ['UTF-16', Buffer.from(`\uFEFF${lines(events)}`, 'utf16le')],
  ['gzip', gzipSync(lines(events))],
  ['a JSON array', JSON.stringify(events, null, 2)],
  ['times and indexes', lines(events.map((event, index) => ({ ...event, index, time: index })))],
  ['a nemesis', lines([{ process: 'nemesis', type: 'info', f: 'start' }, ...events])],
  ['history.txt with CR', columns('').replaceAll('\n', '\r')],
  [
    'a current Jepsen log',
    columns('[2025-03-01 12:00:00,000] INFO jepsen worker 0 - jepsen.util '),
  ],
])('reads %s', async (_, content) => expect(await read(content)).toMatchObject(events))

it.each([
  ['an empty file', '', 'no event'],
  ['a title', `run 7\n${lines(events)}`, 'title'],
  ['CSV', 'process,type,f,value\n0,invoke,write,3\n', 'CSV'],
  ['UTF-16 without a mark', Buffer.from(lines(events), 'utf16le'), '--encoding'],
  ['a cut array', JSON.stringify(events).slice(0, -1), '"]" is missing'],
  ['a cut archive', gzipSync(lines(events)).subarray(0, 40), 'gzip'],
  ['unsorted events', lines(events.map((event, index) => ({ ...event, time: -index }))), 'sort'],
])('refuses %s', (_, content, cause) => expect(read(content)).rejects.toThrow(cause))

it('reads another encoding only if it is named', async () => {
  const paid = events.map((event) => ({ ...event, value: '\xd6\xa7\xb8\xb6' }))
  const gbk = Buffer.from(`\n${lines(paid)}`, 'latin1')
  await expect(read(gbk)).rejects.toThrow(/history:2: the line is not UTF-8; set --encoding/)
  expect((await read(gbk, 'gbk'))[0]).toMatchObject({ value: '支付' })
})
