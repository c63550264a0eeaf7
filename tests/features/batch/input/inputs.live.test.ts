/** Jobs over real files, libraries, threads and S3, and at the sizes where buffers spill. */
import { writeFileSync } from 'node:fs'
import { pathToFileURL } from 'node:url'
import { gzipSync } from 'node:zlib'
import { parquetWriteBuffer } from 'hyparquet-writer'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { csv, type Input, jsonLines, mapReduce, parquet } from '../../../../src/api/compute.ts'
import { files } from '../../../../src/api/drivers/files.ts'
import { s3 } from '../../../../src/api/drivers/s3.ts'
import { engineSuiteWith, s3Server } from '../../../../src/api/testing/engines.ts'
import { asLines, grouped, listed, total } from '../../../scenarios/map-reduce/fixture.sim.ts'
import { startedNode } from '../map-reduce/fixture.ts'

const Row = z.object({ name: z.string(), count: z.coerce.number() })
const rows = Array.from({ length: 2_000 }, (_, count) => ({
  name: `茶, "🍵" ${count % 700}`,
  count,
}))
const collecting = {
  schema: Row,
  map: ({ name, count }: z.infer<typeof Row>) => [[name, count] as const],
  reduce: (_name: string, counts: Iterable<number>) => [...counts],
}
const expected = grouped(rows.flatMap(collecting.map))
const table = `\uFEFFname,count\r\n${rows.map(({ name, count }) => `"${name.replaceAll('"', '""')}",${count}\r\n`).join('')}`
const columnData = (['name', 'count'] as const).map((name) => ({
  name,
  data: rows.map((row) => row[name]),
}))
const formats = [
  ['rows.jsonl', jsonLines, asLines(rows)],
  ['rows.jsonl.gz', jsonLines, gzipSync(asLines(rows))],
  ['rows.csv', csv, table],
  ['rows.csv.gz', csv, gzipSync(table)],
  ['rows.parquet', parquet, new Uint8Array(parquetWriteBuffer({ columnData, rowGroupSize: 150 }))],
] as const

async function collector() {
  const { node, folder } = await startedNode()
  const jobs = mapReduce(node, 'rows', { ...collecting, shuffle: files(folder) })
  return (input: Input, content: string | Uint8Array) => {
    writeFileSync(`${folder}/${input.files}`, content)
    return jobs.run({ ...input, files: `${folder}/${input.files}` })
  }
}

it('MR-4: each format gives every record once, in its order', async () => {
  const run = await collector()
  for (const [name, format, content] of formats) {
    expect(
      await listed(await run(format(name, { splitBytes: content.length >> 2 }), content)),
      name,
    ).toEqual(expected)
  }
})

it('MR-3: more tasks than one window, and more runs than one merge', async () => {
  const run = await collector()
  expect(await listed(await run(jsonLines('rows', { splitBytes: 600 }), asLines(rows)))).toEqual(
    expected,
  )
})

it('MR-4: bad CSV and overlong lines are named, and a damaged file is never skipped', async () => {
  const run = await collector()
  const text = 'name;count\n"two\nlines";1\n5" disk;2\nshort\n\nfine;3\n"open;4\nlast;5'
  await expect(run(csv('a'), text)).rejects.toThrow('a:5: the line has 1 fields; expected 2')
  const results = await run(csv('a', { delimiter: ';', multiline: true, skipMax: 9 }), text)
  expect(results.badRecords.map(({ line }) => line)).toEqual([5, 8])
  expect(Object.fromEntries(await listed(results))).toEqual({
    'two\nlines': [1],
    '5" disk': [2],
    fine: [3],
    last: [5],
  })
  const long = await run(
    jsonLines('a', { skipMax: 1, splitBytes: 4e6 }),
    asLines([rows[0], 'x'.repeat(9e6), rows[1]]),
  )
  expect(long).toMatchObject({
    records: 2,
    badRecords: [{ line: 2, reason: expect.stringContaining('more than 8388608 bytes') }],
  })
  for (const [name, format, content] of [formats[1], formats[4]]) {
    await expect(
      run(format(name, { skipMax: 9 }), content.subarray(0, -100)),
    ).rejects.toMatchObject({ code: 'corrupt-data' })
  }
})

it('MR-4: a key with too many values is named, and a combiner mends it', async () => {
  const { node, folder } = await startedNode()
  writeFileSync(`${folder}/a`, '1\n'.repeat(700))
  const first = (_key: string, [value]: Iterable<string>) => String(value)
  const options = {
    map: () => [['hot', 'x'.repeat(100_000)] as const],
    reduce: first,
    shuffle: files(folder),
  }
  const input = jsonLines(`${folder}/a`)
  await expect(mapReduce(node, 'plain', options).run(input)).rejects.toThrow(
    'the key "hot" have more than 64 MiB',
  )
  expect(
    await listed(await mapReduce(node, 'combined', { ...options, combine: first }).run(input)),
  ).toEqual(options.map())
})

it('the event loop turns between slow calls of the schema, the map and the reduce', async () => {
  const { node, folder } = await startedNode()
  writeFileSync(`${folder}/a`, '1\n2\n3\n4\n')
  const held = new Set<string>()
  let isHeld = false
  function slowly<Value>(name: string, value: Value): Value {
    if (isHeld) held.add(name)
    isHeld = true
    setImmediate(() => {
      isHeld = false
    })
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 25)
    return value
  }
  await mapReduce(node, 'slow', {
    schema: z.number().transform((number) => slowly('schema', number)),
    map: (number) => slowly('map', [[`${number}`, number] as const]),
    reduce: () => slowly('reduce', 0),
  }).run(jsonLines(`${folder}/a`))
  expect([...held]).toEqual([])
})

it('a map given as a module runs in threads, and a thread that dies is replaced', async () => {
  const { node, folder } = await startedNode()
  writeFileSync(`${folder}/a`, '1\n2\n\n13\n3\n4\n')
  writeFileSync(
    `${folder}/map.mjs`,
    `import { mkdirSync } from 'node:fs'
    import { isMainThread } from 'node:worker_threads'
    export function* map(number) {
      if (number === 4 && mkdirSync(new URL('died', import.meta.url), { recursive: true })) process.exit(1)
      yield [isMainThread ? 'main' : 'thread', number]
      if (number === 13) throw new Error('unlucky')
    }`,
  )
  const input = jsonLines(`${folder}/a`, { splitBytes: 8, skipMax: 1 })
  const run = (name: string) =>
    mapReduce(node, name, {
      map: pathToFileURL(`${folder}/${name}.mjs`),
      reduce: total,
      concurrency: 2,
    }).run(input)
  const results = await run('map')
  expect(await listed(results)).toEqual([['thread', 10]])
  expect(results.badRecords).toMatchObject([{ line: 4, reason: 'Error: unlucky' }])
  await expect(run('missing')).rejects.toMatchObject({ code: 'configuration' })
})

engineSuiteWith(describe, { controlled: true })('s3', 'in S3', () => {
  it('each format is read in ranges, the shuffle is in the bucket, and a replaced object is noticed', async () => {
    await using server = await s3Server()
    const client = (await import('../../../drivers/s3/client.ts')).s3Client(server.url)
    const bucket = s3(client, { bucket: 'holdfast' })
    const { node } = await startedNode()
    const jobs = mapReduce(node, 'rows', { ...collecting, from: bucket, shuffle: bucket })
    for (const [name, format, Body] of formats) {
      await client.putObject({ Bucket: 'holdfast', Key: `exports/11/${name}`, Body })
      expect(
        await listed(await jobs.run(format(`exports/*/${name}`, { splitBytes: Body.length >> 1 }))),
      ).toEqual(expected)
    }
    const blocks = async () =>
      (await client.listObjectsV2({ Bucket: 'holdfast', Prefix: 'holdfast/shuffle/' })).KeyCount
    await expect.poll(blocks, { timeout: 60_000 }).toBe(formats.length)
    const source = await bucket.fileSource()
    const found = await listed(source.find('exports/11/rows.csv'))
    await client.putObject({ Bucket: 'holdfast', Key: 'exports/11/rows.csv', Body: 'other' })
    expect(await Promise.all(found.map((file) => source.read(file, 0, 1)))).toEqual([undefined])
  })
})
