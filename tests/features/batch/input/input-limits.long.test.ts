/** Input past a limit is refused by a process with a heap of 256 MB, and large ordinary input is read by it. */
import { execFile } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { promisify } from 'node:util'
import { gzipSync } from 'node:zlib'
import { expect, it } from 'vitest'
import { temporaryFolder } from '../map-reduce/fixture.ts'

const built = new URL('../../../../dist/', import.meta.url)
const program = `
  import { holdfast } from '${built}index.js'
  import * as compute from '${built}api/compute.js'
  const node = holdfast({ namespace: 'limits', observe: [] })
  const map = (row) => (row.key ? [[row.key, { key: row.key }]] : [])
  const job = compute.mapReduce(node, 'keys', { map, reduce: () => 1 })
  await node.start()
  console.log(await job.run(compute[process.argv[1]]('input')).then((end) => end.records + ' records', (error) => error.message))
  await node.stop()`

const filler = (text: string, bytes = 1e8) => Buffer.alloc(bytes - (bytes % text.length), text)
const joined = (...parts: (string | Buffer)[]) =>
  Buffer.concat(parts.map((part) => Buffer.from(part)))
const sparse = (index: number) =>
  gzipSync(`a-rather-long-key-${index},\n${`,${'x'.repeat(998)}\n`.repeat(40)}`)

it.each<[string, string, () => Buffer, RegExp]>([
  [
    'a JSON line of 100 MB',
    'jsonLines',
    () => joined('{}\n"', filler('x')),
    /input:2: .*8388608 bytes/,
  ],
  ['a CSV line of 100 MB', 'csv', () => joined('a,b\n', filler('x,')), /input:2: .*8388608 bytes/],
  ['a header of 100 MB', 'csv', () => filler('x,'), /input:1: .*8388608 bytes/],
  [
    'a compressed line of 100 MB',
    'csv',
    () => gzipSync(joined('a,b\n', filler('x'))),
    /input:2: .*8388608/,
  ],
  [
    'a line of 8 MB of separators',
    'csv',
    () => joined('a,b\n1,2\nx', filler(',', 8e6), 'x\n'),
    /input:3: .*fields/,
  ],
  [
    'a header of 8 MB of separators',
    'csv',
    () => joined('a', filler(',', 8e6), 'b\n1,2\n'),
    /input:1.*(columns|header)/,
  ],
  [
    'an unclosed quote',
    'csv',
    () => joined('a,b\n1,"x\n', filler('1,2\n')),
    /input:2: .*not closed/,
  ],
  [
    'an unclosed string',
    'jsonLines',
    () => joined('[\n{"a":"', filler('x')),
    /input:2: .*8388608 bytes/,
  ],
  [
    'nesting in a line',
    'jsonLines',
    () => joined('{}\n', filler('[', 8e6)),
    /input:2: .*512 levels/,
  ],
  ['nesting of 100 MB', 'jsonLines', () => filler('['), /input:1: .*512 levels/],
  [
    'an array of 100 MB in one line',
    'jsonLines',
    () => joined('[', filler(`{"a":"${'x'.repeat(991)}"},`), '{}]'),
    /^100001 records/,
  ],
  [
    'few keys in 400 MB of one task',
    'csv',
    () =>
      joined(gzipSync('key,b\n'), ...Array.from({ length: 10_000 }, (_, index) => sparse(index))),
    /^410000 records/,
  ],
])('%s', { timeout: 300_000 }, async (_name, format, content, expected) => {
  const cwd = temporaryFolder()
  writeFileSync(`${cwd}/input`, content())
  const words = ['--max-old-space-size=256', '--input-type=module', '-e', program, format]
  expect((await promisify(execFile)(process.execPath, words, { cwd })).stdout).toMatch(expected)
})
