import { describe, expect, it } from 'vitest'
import { alert } from '../../../src/core/observability/alerts/alert.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { parseLine } from '../../../src/features/logs/line-parser.ts'
import { type LogsOptions, logs } from '../../../src/features/logs/logs.ts'
import { type NodeFixture, withNode } from '../../../src/testing/with-node.ts'
import {
  append,
  contentOf,
  textsOf,
  truncate,
} from '../../scenarios/log-collection/log-files.sim.ts'

const trace = '4bf92f3577b34da6a3ce929d0e0e4736'
const defaults = { files: ['/*.log'], retainMs: 30 * 86_400_000 }

function fixtureOf(fixture: NodeFixture, options: Partial<LogsOptions>) {
  const { disk, timers, clock } = fixture.node.runtime
  const app = logs(fixture.node, 'app', { ...defaults, ...options })
  return {
    ...fixture,
    app,
    disk,
    clock,
    write: (text: string | Uint8Array, path = '/app.log') => append(disk, path, text),
    pass: (ms: number) => sleep(timers, ms),
    stored: () => app.flush().then(() => textsOf(app.find(''))),
  }
}
type Fixture = ReturnType<typeof fixtureOf>
const withLogs = (body: (fixture: Fixture) => Promise<void>, options: Partial<LogsOptions> = {}) =>
  withNode((fixture) => body(fixtureOf(fixture, options)))

it.each([
  [
    `{"level":50,"time":1800000000000,"msg":"a","trace_id":"${trace}"}`,
    { level: 'error', atMs: 18e11, text: 'a', trace },
  ],
  ['{"level":"warning","timestamp":"2027-01-15T09:00:00+01:00"}', { level: 'warn', atMs: 18e11 }],
  [
    `2027-01-15T08:00:00Z [DEBUG] traceparent=00-${trace}-01`,
    { level: 'debug', atMs: 18e11, trace },
  ],
  ['TypeError: no function', { level: 'error', atMs: undefined }],
  ['{ GET /error 200', { level: 'info', text: '{ GET /error 200' }],
])('reads %s', (raw, parsed) => expect(parseLine(raw)).toMatchObject(parsed))

describe('reading', () => {
  it(
    'LG-3: a final flush stores a last line without a line end, in the given time zone',
    withLogs(
      async ({ app, write, clock }) => {
        const atMs = Math.floor(clock.wallMs() / 1_000) * 1_000 - 60_000
        await write(`${new Date(atMs + 9 * 3_600_000).toISOString().slice(0, 19)} \x1b[31mlast`)
        await app.flush()
        expect(await app.count('last')).toBe(0)
        await app.flush({ final: true })
        for await (const { at } of app.find('last')) expect(at.getTime()).toBe(atMs)
        expect(await app.count('last')).toBe(1)
      },
      { timeZone: 'Asia/Tokyo' },
    ),
  )

  it(
    'LG-3: waits for the rest of a character, a line and a stack trace',
    withLogs(
      async ({ node, app, write, pass, disk }) => {
        await node.start()
        const bytes = new TextEncoder().encode('one\r\nError: 肥\n  at a\n  at b\nlast')
        for (const [start, end] of [[0, 13], [13, 16], [16, 26], [26]]) {
          await write(bytes.slice(start, end))
          await pass(end === 16 ? 300 : 700)
        }
        expect(await textsOf(app.find(''))).toEqual(['one', 'Error: 肥\n  at a\n  at b'])
        await disk.rename('/app.log', '/app.log.1')
        await pass(6_000)
        expect(await app.count('last')).toBe(1)
      },
      { everyMs: 200 },
    ),
  )

  it(
    'LG-2, LG-4: tells files apart that have one inode and the same beginning',
    withLogs(async ({ write, disk, stored }) => {
      const banner = '#'.repeat(2_000)
      await write(`${banner}\none\n`)
      await stored()
      await truncate(disk, '/app.log')
      await write(`${banner}\ntwo\nthree\n`)
      expect(await stored()).toEqual([banner, 'one', banner, 'two', 'three'])
    }),
  )

  it(
    'LG-4: reads a copy that ends before the checkpoint no second time',
    withLogs(async ({ write, disk, stored }) => {
      await write('one\n')
      await write(await contentOf(disk, '/app.log'), '/app.log-20270115')
      await write('two\n')
      await stored()
      await truncate(disk, '/app.log')
      await write('three\n')
      expect(await stored()).toEqual(['one', 'two', 'three'])
    }),
  )

  it(
    'LG-7: stopping stores what is there, and a restart goes on behind it',
    withLogs(async ({ node, app, write, disk }) => {
      await app.flush()
      await write('one\n')
      await app.stop()
      await expect(app.flush()).rejects.toMatchObject({ code: 'closed' })
      const again = logs(node, 'app', defaults)
      expect(await again.count('')).toBe(1)
      await write('two\n')
      await disk.rename('/app.log', '/app.log.2')
      await write('three\n', '/app.log.1')
      await write('four\n')
      await again.flush()
      expect(await textsOf(again.find(''))).toEqual(['one', 'two', 'three', 'four'])
    }),
  )
})

describe('searching', () => {
  it(
    'finds whole words in any field, case and script',
    withLogs(async ({ app, write }) => {
      await write(`{"level":50,"msg":"a","stack":"x\\nTimeout","traceId":"${trace}"}\ntimeouts\n`)
      await write('WARN Café—timeout 这块肥皂很好\n', '/other.log')
      await app.flush()
      const counts = ['TIMEOUT', 'cafe 肥皂', 'time', 'timeouts stack'].map((text) =>
        app.count(text),
      )
      expect(await Promise.all(counts)).toEqual([2, 1, 0, 0])
      for (const filter of [{ level: 'error' }, { trace }, { process: 'app' }] as const) {
        expect(await textsOf(app.find('timeout', filter))).toEqual(['a'])
      }
      expect(await app.count('', { level: 'info' })).toBe(1)
    }),
  )

  it(
    'merges files by time, page by page, over minutes and days',
    withLogs(async ({ app, write, clock }) => {
      const times = Array.from({ length: 50 }, (_, at) =>
        Math.floor(clock.wallMs() - 1.4 ** (60 - at)),
      )
      for (const [index, time] of times.entries()) {
        await write(`${JSON.stringify({ time, msg: 'a' })}\n`, `/app-${index % 3}.log`)
      }
      await app.flush()
      const found: number[] = []
      let page = {}
      for (let pages = 0; pages < 6; pages++) {
        for await (const { id, at } of app.find('', { ...page, limit: 11 })) {
          found.unshift(+at)
          page = { after: id }
        }
      }
      expect(found).toEqual(times)
      expect(await app.count('', { since: new Date(times[43] ?? 0) })).toBe(7)
    }),
  )

  it(
    'deletes lines after retainMs, and keeps younger ones',
    withLogs(
      async ({ app, write, pass, another }) => {
        for (const text of ['old\n', 'young\n']) {
          await write(text)
          await app.flush()
          await pass(95_000)
        }
        await using reader = another()
        expect(await textsOf(logs(reader, 'app', { ...defaults, files: [] }).find(''))).toEqual([
          'young',
        ])
      },
      { retainMs: 120_000, everyMs: 60_000 },
    ),
  )

  it(
    'a collector with a shorter retainMs deletes no lines of the others',
    withLogs(
      async ({ app, write, pass, another, stored }) => {
        await write('kept\n')
        await app.flush()
        await using other = another()
        const options = { files: ['/other.txt'], machine: 'other', everyMs: 60_000 }
        await logs(other, 'app', { ...options, retainMs: 60_000 }).flush()
        await pass(190_000)
        expect(await stored()).toEqual(['kept'])
      },
      { everyMs: 60_000 },
    ),
  )
})

it(
  'S57: a count raises an alert, which clears when the lines have aged',
  withLogs(async ({ node, app, write, pass, clock }) => {
    const heard: string[] = []
    node.on('alertRaised', ({ value }) => heard.push(`raised at ${value}`))
    node.on('alertCleared', () => heard.push('cleared'))
    const when = () => app.count('', { level: 'error', since: new Date(clock.wallMs() - 3_000) })
    alert(node, 'errors', { when, above: 1, forMs: 0 })
    await node.start()
    await write('ERROR one\nINFO two\nERROR three\n')
    await pass(7_000)
    expect(heard).toEqual(['raised at 2', 'cleared'])
  }),
)

describe('to OTLP', () => {
  const options = { otlp: { url: 'http://10.0.0.9:4318/v1/logs' } }
  function receiver({ world }: Fixture, status: number) {
    const state = { status, texts: [] as string[] }
    world.receives('10.0.0.9:4318', ({ body = '' }) => {
      if (body.includes('poison')) return { status: 400 }
      for (const record of JSON.parse(body).resourceLogs[0].scopeLogs[0].logRecords) {
        if (state.status === 200) state.texts.push(record.body.stringValue)
      }
      return { status: state.status }
    })
    return state
  }

  it(
    'LG-4, LG-5, LG-6: keeps deleted files while the receiver fails, and drops only the line that it refuses',
    withLogs(async (fixture) => {
      const { node, app, write, pass, disk } = fixture
      const state = receiver(fixture, 503)
      await node.start()
      for (const status of [400, 401, 503]) {
        state.status = status
        await write(`${status}\npoison\nend\n`)
        await pass(2_000)
        await disk.remove('/app.log')
      }
      expect(app.stats()).toMatchObject({ files: 3, lagBytes: 45 })
      expect(app.stats().lagMs).toBeGreaterThan(5_000)
      await expect(app.flush({ timeoutMs: 100 })).rejects.toMatchObject({ code: 'unavailable' })
      state.status = 200
      await app.flush()
      expect(state.texts).toEqual(['400', 'end', '401', 'end', '503', 'end'])
      await expect(app.count('')).rejects.toMatchObject({ code: 'capability-missing' })
    }, options),
  )

  it(
    'LG-7: counts what a truncation took, and stops in time without a receiver',
    withLogs(async (fixture) => {
      const { node, app, write, pass, disk, clock } = fixture
      const state = receiver(fixture, 503)
      await node.start()
      for (const text of ['read\nseen', ' only\n']) await write(text).then(() => pass(1_000))
      await truncate(disk, '/app.log')
      state.status = 200
      await pass(15_000)
      expect([state.texts, app.stats().lostBytes]).toEqual([['read'], 10])
      state.status = 503
      await write('waits\n')
      const startMs = clock.monotonicMs()
      await app.stop({ drainMs: 300 })
      expect(clock.monotonicMs() - startMs).toBeLessThan(400)
    }, options),
  )
})

it.each([3, 20])('finds, counts and pages the lines of a trace in %i chunks', (chunks) =>
  withLogs(async ({ app, write, clock }) => {
    const nowMs = Math.floor(clock.wallMs())
    for (let hours = chunks; hours > 0; hours--) {
      const time = nowMs - hours * 3_600_000
      const ids = [trace, `${trace}0`, 'İ'.repeat(200), trace.toUpperCase()]
      const lines = ids.map((id, index) => JSON.stringify({ time, msg: `${hours}.${index}`, id }))
      await write(`${lines.join('\n')}\n`, '/a",[[1.log')
    }
    await app.flush()
    async function found(text: string, options = {}) {
      const lines = []
      for await (const line of app.find(text, options)) lines.push(line)
      return lines
    }
    const all = await found(trace)
    expect(all).toHaveLength(2 * chunks)
    expect(await found('', { trace: trace.toUpperCase() })).toEqual(all)
    expect(await found('', { trace, after: all[2]?.id, limit: 2 })).toEqual(all.slice(3, 5))
    expect(await app.count('', { trace, since: new Date(nowMs - 7_200_000) })).toBe(4)
    expect(await app.count('absent', { trace })).toBe(0)
  })(),
)
