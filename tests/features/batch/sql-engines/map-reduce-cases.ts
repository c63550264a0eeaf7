/** A map-reduce on Spark gives the answer of the local engine, and its errors. */
import { writeFileSync } from 'node:fs'
import { relative } from 'node:path'
import { parquetWriteBuffer } from 'hyparquet-writer'
import { expect, it } from 'vitest'
import {
  csv,
  type Input,
  jsonLines,
  mapReduce,
  parquet,
  spark,
} from '../../../../src/api/compute.ts'
import { files } from '../../../../src/api/drivers/files.ts'
import { s3 } from '../../../../src/api/drivers/s3.ts'
import { engineAvailable, s3Server } from '../../../../src/api/testing/engines.ts'
import { s3Client } from '../../../drivers/s3/client.ts'
import { asLines, grouped, listed } from '../../../scenarios/map-reduce/fixture.sim.ts'
import { startedNode } from '../map-reduce/fixture.ts'
import { combine, reduce, schema } from './functions.mjs'

export const map = new URL('./functions.mjs', import.meta.url)

const names = [
  '',
  'a',
  'a b',
  'a\tb',
  'a\nb',
  'a\r\nb',
  '\\N',
  '~',
  'Z',
  '\uFFFF',
  '🍵',
  '\u2028',
  'loud',
]
const rows = Array.from({ length: 3_000 }, (_, at) => ({
  name: at % 3 === 0 ? `key ${at % 700}` : (names[at % names.length] as string),
  text: `${at}\t"\n\\\u2028`,
}))
const expected = grouped(rows.map(({ name, text }) => [name, text] as const)).map(
  ([key, texts]) => [key, texts.join('|')],
)
const quoted = (text: string) => `"${text.replaceAll('"', '""')}"`
const table = `name,text\n${rows.map(({ name, text }) => `${quoted(name)},${quoted(text)}\n`).join('')}`
const columnData = (['name', 'text'] as const).map((name) => ({
  name,
  data: rows.map((row) => row[name]),
}))

export function mapReduceCases(url: () => string): void {
  async function both(more: object = {}) {
    const { node, folder } = await startedNode()
    const options = { map, reduce, shuffle: files(folder), ...more }
    // Several partitions, so that their results must be merged.
    const settings = { 'spark.sql.adaptive.coalescePartitions.enabled': false }
    const local = mapReduce(node, 'local', options)
    const remote = mapReduce(node, 'remote', { engine: spark(url(), { settings }), ...options })
    function write(name: string, content: string | Uint8Array): string {
      writeFileSync(`${folder}/${name}`, content)
      return `${folder}/${name}`
    }
    const endOf = (jobs: typeof local, input: Input) =>
      jobs.run(input).then(
        async (results) => {
          const { records, skipped, badRecords } = results
          return { records, skipped, badRecords, pairs: await listed(results) }
        },
        ({ code, outcome, message, details }) => ({ code, outcome, message, details }),
      )
    async function same(input: Input) {
      const end = await endOf(remote, input)
      expect(end).toEqual(await endOf(local, input))
      return end
    }
    return { write, same, remote }
  }

  it.each([
    ['JSON lines', jsonLines, asLines(rows), {}],
    ['JSON lines, with combine', jsonLines, asLines(rows), { combine }],
    ['CSV', (path: string) => csv(path, { multiline: true }), table, {}],
    ['Parquet', parquet, new Uint8Array(parquetWriteBuffer({ columnData, rowGroupSize: 500 })), {}],
  ])('SQL-6: %s: keys and values come in the local order', async (_, format, content, more) => {
    const { write, same } = await both(more)
    const path = relative('.', write('rows', content))
    const end = await same(format(path, { splitBytes: Math.ceil(content.length / 3) }))
    expect(end).toMatchObject({ records: rows.length, pairs: expected })
  })

  it('SQL-6: bad records are counted and named as locally', async () => {
    const { write, same } = await both({ schema })
    const good = asLines(rows.slice(0, 50))
    const bad = asLines([{ name: 'refused' }, { name: 'mismatch' }])
    const path = write('rows', `${good}\n{ broken\n${good}\n${bad}\n${good}`)
    const splitBytes = good.length
    expect(await same(jsonLines(path, { splitBytes, skipMax: 3 }))).toMatchObject({ skipped: 3 })
    expect(await same(jsonLines(path, { splitBytes, skipMax: 2 }))).toMatchObject({
      outcome: 'invalid',
    })
  })

  it('SQL-6: executors read a bucket through the `from` of the module', async ({ skip }) => {
    const { available, reason } = engineAvailable('s3')
    skip(!available, reason)
    await using server = await s3Server()
    const module = new URL(
      `./bucket.mjs?server=${Buffer.from(server.url).toString('hex')}`,
      import.meta.url,
    )
    const client = s3Client(server.url)
    await client.putObject({ Bucket: 'holdfast', Key: 'rows.jsonl', Body: asLines(rows) })
    const { same } = await both({ map: module, from: s3(client, { bucket: 'holdfast' }) })
    expect(await same(jsonLines('*.jsonl'))).toMatchObject({ pairs: expected })
  })

  it('SQL-6: a failure of reduce fails the job, and an empty input gives nothing', async () => {
    const { write, same } = await both()
    const path = write('rows', asLines([...rows, { name: 'unreducible' }]))
    expect(await same(jsonLines(path))).toMatchObject({ message: expect.stringMatching(/unred/) })
    expect(await same(jsonLines(write('empty', '')))).toMatchObject({ pairs: [] })
    expect(await same(jsonLines(write('blank', '\n')))).toMatchObject({ pairs: [] })
  })

  it.each([
    [{ reduce: () => 'another' }, /the option reduce is not what .* exports/],
    [{ executorNode: '/no/such/node' }, /could not start a task; expected "\/no\/such\/node"/],
  ])('SQL-6: a set-up that cannot work fails the job with its cause', async (given, message) => {
    const { write, remote } = await both(
      'executorNode' in given ? { engine: spark(url(), given) } : given,
    )
    await expect(remote.run(jsonLines(write('rows', asLines(rows))))).rejects.toMatchObject({
      code: 'configuration',
      message: expect.stringMatching(message),
    })
  })
}
