/** The options of a file, the times of lines, the filters, and what release 0.5 has stored. */
import { describe, expect, it } from 'vitest'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { parseLine } from '../../../src/features/logs/line-parser.ts'
import { type LogsOptions, logs } from '../../../src/features/logs/logs.ts'
import { textFilter } from '../../../src/features/logs/text-filter.ts'
import { type NodeFixture, withNode } from '../../../src/testing/with-node.ts'
import { append, textsOf } from '../../scenarios/log-collection/log-files.sim.ts'

const json = JSON.stringify
const retainMs = 30 * 86_400_000

function collecting({ node }: NodeFixture, options: Partial<LogsOptions> = {}) {
  const { disk, clock } = node.runtime
  const app = logs(node, 'app', { files: ['/*.log'], retainMs, ...options })
  const ago = (ms: number) => new Date(Math.floor(clock.wallMs()) - ms)
  const write = (lines: readonly string[], path = '/app.log') =>
    append(disk, path, `${lines.join('\n')}\n`)
  return { app, ago, write, disk, stored: () => app.flush().then(() => textsOf(app.find(''))) }
}

it.each([
  ['10.0.1.5', 'from 10.0.1.5:80', ['from 10.5.0.1', 'from 110.0.1.5', '10.0.1.50', '10 0 1 5']],
  ['"status 500"', '{"status":500}', ['{"status":200,"ms":500}', 'status 5000']],
  ['status=500 get', 'GET {"status": 500}', ['status: 500']],
  ['"status":500', '{"status":500}', ['500 status']],
  ['付失', '订单支付失败', ['支付成功，失败 0']],
  ['支', '{"msg":"\\u652f\\u4ed8"}', ['付']],
  ['订单A12', '新订单 a12支付', ['订单A123']],
  ['“支付 失败”', '支付：失败', ['失败 支付']],
  ['cafe ＡＢ', 'Café—ab', ['cafés ab']],
  ['=>', 'a => b', ['a = b']],
  ['a - b', 'b a', ['a']],
])('the search %s finds %s', (text, line, others) => {
  expect([line, ...others].filter((raw) => textFilter(text).matches?.(raw))).toEqual([line])
})

it.each([
  '2027-01-15T08:00:00Z paid',
  '[2027-01-15T08:00:00Z] paid',
  'INFO 2027-01-15T08:00:00Z paid',
  'time="2027-01-15T08:00:00Z" paid',
  '<27>1 2027-01-15T08:00:00Z web shop',
  '::1 - ann [15/Jan/2027:08:00:00 +0000] "GET / HTTP/1.1" 200',
])('takes the time of %s as stated', (raw) => {
  expect(parseLine(raw)).toMatchObject({ atMs: 18e11, isTimeGuessed: false })
})

describe.each(['before', 'after'])('a date in lines written %s the start', (when) => {
  it(
    'hides no line from retention or from since',
    withNode(async (fixture) => {
      const { app, ago, write } = collecting(fixture)
      if (when === 'after') await app.flush()
      const [old, lastWeek] = [ago(2 * retainMs).toISOString(), ago(6e8).toISOString()]
      await write(['listening', `resuming from ${old}`, 'Error: no'], '/a.log')
      await write([`cursor=${lastWeek}`, 'done'], '/b.log')
      await write([json({ level: 30, msg: 'imported', timestamp: old })], '/c.log')
      await write([`${old} is the cursor`, 'done'], '/d.log')
      await app.flush()
      expect(await app.count('', { since: ago(60_000) })).toBe(8)
      for await (const { at } of app.find('resuming')) expect(+at).toBeGreaterThan(+ago(60_000))
    }),
  )
})

it(
  'gives a new line without a time its own, not that of an old line above it',
  withNode(async (fixture) => {
    const { app, ago, write } = collecting(fixture)
    await write([json({ timestamp: ago(7_200_000), message: 'old' })])
    await app.flush()
    await app.flush()
    await write(['Error: crashed', `${ago(3_600_000).toISOString()} INFO late`])
    await app.flush()
    expect(await textsOf(app.find('', { until: ago(60_000) }))).toEqual(['old'])
  }),
)

it(
  'filters by field, level, machine, time and parts of Chinese words',
  withNode(async (fixture) => {
    const { app, ago, write } = collecting(fixture, { machine: 'web' })
    const startMs = +ago(600_000) - (+ago(0) % 60_000)
    const rows = [
      { level: 20, msg: '订单支付失败', res: { status: 500 } },
      { level: 40, msg: 'b', 'res.status': '500', tags: ['x', 'y'] },
      { level: 50, msg: 'c', res: { status: 200, ms: 500 }, user: null },
    ]
    await write(rows.map((row, index) => json({ ...row, time: startMs + index })))
    await app.flush()
    for (const [text, filter, expected] of [
      ['', { where: { 'res.status': 500 } }, ['订单支付失败', 'b']],
      ['', { where: { tags: 'y', level: 40 } }, ['b']],
      ['', { where: { user: null } }, ['c']],
      ['', { where: { status: 500 } }, []],
      ['', { levelMin: 'warn' }, ['b', 'c']],
      ['', { levelMin: 'warn', level: 'debug' }, []],
      ['', { until: new Date(startMs + 2), since: new Date(startMs + 1) }, ['b']],
      ['', { until: new Date(0) }, []],
      ['c', { machine: 'web' }, ['c']],
      ['', { machine: 'db' }, []],
      ['单支', {}, ['订单支付失败']],
    ] as const) {
      expect(await textsOf(app.find(text, filter)), json(filter)).toEqual(expected)
      expect(await app.count(text, filter), json(filter)).toBe(expected.length)
    }
    await expect(app.count('', { where: { res: {} as never } })).rejects.toThrow('"res" of where')
  }),
)

it(
  'compares a 64-bit number with all its digits',
  withNode(async (fixture) => {
    const { app, write } = collecting(fixture)
    await write(['89', '90'].map((end) => `{"id":12345678901234567${end},"msg":"${end}"}`))
    await app.flush()
    expect(await textsOf(app.find('', { where: { id: '1234567890123456789' } }))).toEqual(['89'])
    expect(await app.count('', { where: { id: '1234567890123456800' } })).toBe(0)
  }),
)

it(
  'reads each file by the options of its pattern',
  withNode(async (fixture) => {
    const source = { path: '/cart.log', service: 'shop "]],', encoding: 'GBK', rotated: '/old/*' }
    const { app, disk, write, stored } = collecting(fixture, {
      files: [{ ...source, entryStart: /^#/g }, '/*.log'],
    })
    await disk.makeDirectory('/old')
    await write(['# earlier'], '/old/x')
    await append(disk, '/cart.log', Uint8Array.of(35, 0xd6, 0xa7, 0xb8, 0xb6, 10))
    await write(['SELECT 1', '# next'], '/cart.log')
    await write(['plain', 'lines'])
    expect(await stored()).toHaveLength(5)
    const own = await textsOf(app.find('', { process: source.service }))
    expect(own).toEqual(['# earlier', '#支付\nSELECT 1', '# next'])
    for (const bad of [{ encoding: 'gbq' }, { entryStart: '^#' }, { rotated: 'a/**' }]) {
      const files = [{ path: 'a', ...bad }] as never
      expect(() => logs(fixture.node, 'bad', { files, retainMs })).toThrow(Object.keys(bad)[0])
    }
  }),
)

it(
  'keeps the replacement characters of a line in another encoding, and reports each such file once',
  withNode(async (fixture) => {
    const reported: unknown[] = []
    const event = (name: string, fields: unknown) => {
      if (name === 'logLineGarbled') reported.push(fields)
    }
    const node = fixture.another({ observe: [{ event }] })
    const { disk, write, stored } = collecting({ ...fixture, node })
    await write(['logged by the program: \uFFFD'])
    await append(disk, '/west.log', Buffer.from('ok\nM\xfcller\n', 'latin1'))
    await append(disk, '/wide.log', Buffer.from('one\ntwo\n', 'utf16le'))
    expect(await stored()).toContain('M\uFFFDller')
    await append(disk, '/west.log', Buffer.from('K\xf6ln\n', 'latin1'))
    expect(await stored()).toContain('K\uFFFDln')
    await node.stop()
    expect(reported).toHaveLength(2)
    expect(reported).toContainEqual({
      name: 'app',
      path: '/west.log',
      position: 3,
      encoding: 'UTF-8',
    })
    expect(reported).toContainEqual(expect.objectContaining({ path: '/wide.log', position: 0 }))
  }),
)

it(
  'joins lines without a time to an error only in a file whose entries start with one',
  withNode(async (fixture) => {
    const { app, ago, write } = collecting(fixture)
    const lines = [`${ago(0).toISOString()} ERROR failed:`, 'SELECT 1']
    await write(lines, '/timed.log')
    await write(['GET / 200', ...lines], '/mixed.log')
    await app.flush()
    const counts = ['timed', 'mixed'].map((process) => app.count('', { process }))
    expect(await Promise.all(counts)).toEqual([1, 3])
  }),
)

it(
  'sends what a container wrote, under the name of the container',
  withNode(async (fixture) => {
    const bodies: string[] = []
    fixture.world.receives('10.0.0.9:4318', ({ body = '' }) => {
      bodies.push(body)
      return { status: 200 }
    })
    const otlp = { url: 'http://10.0.0.9:4318/v1/logs' }
    const { app, ago, disk, write } = collecting(fixture, { files: ['/*/*/*.log'], otlp })
    const folder = `/shop_cart-1_${'a'.repeat(32)}/cart`
    const time = ago(0).toISOString()
    await disk.makeDirectory(folder)
    await write(
      [`${time} stdout F {"a":1}`, json({ log: 'b\n', stream: 'stderr', time })],
      `${folder}/0.log`,
    )
    await app.flush()
    const [{ resource, scopeLogs }] = JSON.parse(bodies[0] ?? '').resourceLogs
    expect(resource.attributes).toContainEqual({
      key: 'service.name',
      value: { stringValue: 'cart' },
    })
    expect(scopeLogs[0].logRecords).toMatchObject(
      ['{"a":1}', 'b'].map((stringValue) => ({ body: { stringValue } })),
    )
  }),
)

it(
  'repeats a batch that 0.5 had in flight with the entries and times of 0.5',
  withNode(async (fixture) => {
    const { app, ago, write, disk, stored } = collecting(fixture, { machine: 'web' })
    const [atMs, hourAgo] = [+ago(0), ago(3_600_000).toISOString()]
    const lines = [`${hourAgo} ERROR failed:`, 'SELECT 1', 'FROM a']
    const text = `${lines.join('\n')}\n`
    await write(lines)
    const fileId = (await disk.stat('/app.log'))?.id
    const identity = {
      number: 1,
      stream: 'a'.repeat(18),
      name: '/app.log',
      fileId,
      fingerprint: text,
    }
    const progress = { position: 0, lastBytes: '', lastMs: 0, intent: { end: text.length, atMs } }
    const value = json({ format: 1, ...identity, ...progress })
    const records = await fixture.node.port('records')
    await records.put({ space: 'log-files/app', key: '"web"/000000001', value, expected: 'absent' })
    await sleep(fixture.node.runtime.timers, 1_000)
    expect(await stored()).toEqual(lines)
    for await (const { at } of app.find('')) expect(at.toISOString()).toBe(hourAgo)
  }),
)
