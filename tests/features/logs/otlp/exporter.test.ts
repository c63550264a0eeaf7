import { beforeEach, expect, it } from 'vitest'
import { retryAfterMs } from '../../../../src/core/runtime/http/retry-after.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { logs } from '../../../../src/features/logs/logs.ts'
import { parseExportResponse } from '../../../../src/features/logs/otlp/exporter.ts'
import type { HttpReply } from '../../../../src/testing/simulator/http/http-client.ts'
import { type NodeFixture, withNode } from '../../../../src/testing/with-node.ts'
import { append } from '../../../scenarios/log-collection/log-files.sim.ts'

const bytes = (text: string) => new TextEncoder().encode(text)
const headers = { authorization: 'Bearer only-for-this-test' }

function exporting({ node, world }: NodeFixture, replies: HttpReply[]) {
  const { disk, clock } = node.runtime
  const times: number[] = []
  world.receives('10.0.0.9:4318', () => {
    times.push(clock.monotonicMs())
    return replies.shift() ?? { status: 200 }
  })
  const otlp = { url: 'http://10.0.0.9:4318/v1/logs', headers }
  const app = logs(node, 'app', { files: ['/*.log'], retainMs: 60_000, otlp })
  const flush = () => app.flush({ timeoutMs: 600_000 })
  return { times, flush, write: (path = '/a.log') => append(disk, path, 'one\ntwo\nthree\n') }
}

const events: { name: string; fields: Readonly<Record<string, unknown>> }[] = []
const observe = [{ event: (name: string, fields = {}) => void events.push({ name, fields }) }]
const observed = (body: (fixture: NodeFixture) => Promise<void>) => withNode(body, { observe })
const eventsOf = (wanted: string) =>
  events.filter(({ name }) => name === wanted).map(({ fields }) => fields)
beforeEach(() => void events.splice(0))

it(
  'LG-6: Retry-After holds back the batches of all files, and is reported',
  observed(async (fixture) => {
    const throttled = { status: 429, headers: { 'retry-after': '90' } }
    const { times, write, flush } = exporting(fixture, [throttled, { status: 502, afterMs: 5 }])
    await Promise.all([write('/a.log'), write('/b.log')])
    await flush()
    const waits = times.slice(2).map((atMs) => atMs - (times[0] ?? 0))
    expect(waits).toHaveLength(2)
    expect(Math.min(...waits)).toBeGreaterThanOrEqual(90_000)
    expect(Math.max(...waits)).toBeLessThan(101_000)
    const reported = eventsOf('logCollectionPaused').map(({ error }) => error)
    expect(reported).toContainEqual(expect.stringContaining('answered 429 and asked to wait 90 s'))
    expect(reported).not.toContainEqual(expect.stringContaining('has not answered'))
  }),
)

it(
  'LG-7: a partial success is reported and not sent again, and a warning is reported once',
  observed(async (fixture) => {
    const partial = (partialSuccess: object) => ({
      status: 200,
      body: bytes(JSON.stringify({ partialSuccess })),
    })
    const warning = partial({ errorMessage: 'deprecated' })
    const rejecting = partial({ rejectedLogRecords: '2', errorMessage: 'too\nold' })
    const { times, write, flush } = exporting(fixture, [rejecting, warning, warning, partial({})])
    for (let batch = 0; batch < 4; batch++) await write().then(flush)
    await sleep(fixture.node.runtime.timers, 30_000)
    expect(times).toHaveLength(4)
    expect(eventsOf('logLinesRejected')).toMatchObject([
      { count: 2, lines: 3, path: '/a.log', position: 0, reason: 'too old' },
    ])
    expect(eventsOf('logReceiverWarned')).toMatchObject([{ reason: 'deprecated' }])
  }),
)

it.each([
  [200, '<!DOCTYPE html><title>Log in</title>', 'answered 200 with a web page; check the url'],
  [401, '{"message":"unknown token only-for-this-test"}', 'answered 401: unknown token …; check'],
  [415, 'expected protobuf', 'answered 415: expected protobuf; check'],
])('LG-3: lines wait when the answer is %i %s', (status, text, message) =>
  observed(async (fixture) => {
    const { times, write, flush } = exporting(fixture, [{ status, body: bytes(text) }])
    await write().then(flush)
    expect(times).toHaveLength(2)
    expect(eventsOf('logCollectionPaused')).toMatchObject([
      { error: expect.stringContaining(message) },
    ])
  })(),
)

it.each([
  ['', 0],
  ['OK', 0],
  ['null', 0],
  ['{"partialSuccess":null}', 0],
  ['{"partialSuccess":{"rejectedLogRecords":3}}', 3],
  ['{"partial_success":{"rejected_log_records":"4"}}', 4],
  ['{"partialSuccess":{"rejectedLogRecords":"5","errorMessage":"cut o', 5],
])('LG-7: the answer %j rejects %i lines', (text, rejected) => {
  expect(parseExportResponse({ status: 200, headers: {}, body: bytes(text) }).rejected).toBe(
    rejected,
  )
})

it.each([
  [{ 'retry-after': ' 7 ' }, 7_000],
  [{ 'retry-after': 'Thu, 01 Jan 1970 00:01:00 GMT' }, 50_000],
  [
    { 'retry-after': 'Fri, 01 Jan 2027 00:01:00 GMT', date: 'Fri, 01 Jan 2027 00:00:00 GMT' },
    60_000,
  ],
  [{ 'retry-after': '99999999' }, 3_600_000],
  [{ 'retry-after': 'soon' }, 0],
  [{ 'retry-after': '-5' }, 0],
  [{}, 0],
])('LG-6: %j asks to wait %i ms', (given, delayMs) => {
  expect(retryAfterMs({ status: 503, headers: given }, 10_000)).toBe(delayMs)
})

function receiving({ node, world }: NodeFixture, reply: (body: string) => HttpReply) {
  const received: string[] = []
  world.receives('10.0.0.9:4318', ({ body = '' }) => {
    const result = reply(body)
    if (result.status === 200) received.push(...(body.match(/line-\d+/g) ?? []))
    return result
  })
  const otlp = { url: 'http://10.0.0.9:4318/v1/logs' }
  return { received, app: logs(node, 'app', { files: ['/*.log'], retainMs: 60_000, otlp }) }
}

it.each([429, 413])(
  'LG-6: each line reaches a rate-limited receiver once, if it answers %i to a large request',
  (status) =>
    observed(async (fixture) => {
      const { clock, disk } = fixture.node.runtime
      let freeAtMs = 0
      const { app, received } = receiving(fixture, (body) => {
        if (body.length > 20_000) return { status }
        if (clock.monotonicMs() < freeAtMs) return { status: 429 }
        freeAtMs = clock.monotonicMs() + 1_000
        return { status: 200 }
      })
      const lines = Array.from({ length: 200 }, (_, index) => `line-${index}`)
      await append(disk, '/a.log', `${lines.join('\n')}\n`)
      await app.flush({ timeoutMs: 300_000 })
      expect(received).toEqual(lines)
    })(),
)

it(
  'LG-6: without Retry-After, the batches of all files share one backoff',
  observed(async (fixture) => {
    const { clock, disk } = fixture.node.runtime
    const untilMs = clock.monotonicMs() + 10_000
    let refused = 0
    const { app, received } = receiving(fixture, () => {
      if (clock.monotonicMs() > untilMs) return { status: 200 }
      refused += 1
      return { status: 429 }
    })
    for (let file = 0; file < 10; file++) await append(disk, `/${file}.log`, `line-${file}\n`)
    await app.flush()
    expect(received).toHaveLength(10)
    expect(refused).toBeLessThan(20)
  }),
)

it(
  'LG-7: a long Retry-After is in the warning and in the error of flush, and does not delay a stop',
  observed(async (fixture) => {
    const { clock, disk } = fixture.node.runtime
    const { app } = receiving(fixture, () => ({ status: 429, headers: { 'retry-after': '600' } }))
    await append(disk, '/a.log', 'line-1\n')
    await expect(app.flush({ timeoutMs: 3_000 })).rejects.toThrow(/3000 ms.*answered 429/)
    expect(eventsOf('logCollectionPaused')).toMatchObject([{ retryMs: 600_000 }])
    const startMs = clock.monotonicMs()
    await app.stop({ drainMs: 10_000 })
    expect(clock.monotonicMs() - startMs).toBeLessThan(1_000)
  }),
)

it(
  'a line dated before 1970 or far in the future is exported with the time of its collection',
  withNode(async ({ node, world }) => {
    const records: Record<string, string>[] = []
    world.receives('10.0.0.9:4318', ({ body }) => {
      records.push(...JSON.parse(String(body)).resourceLogs[0].scopeLogs[0].logRecords)
      return { status: 200 }
    })
    const lines = ['0001', '2300', '2600'].map((year) => `${year}-01-01T00:00:00Z expires\n`)
    await append(node.runtime.disk, '/a.log', lines.join(''))
    const otlp = { url: 'http://10.0.0.9:4318/v1/logs' }
    await logs(node, 'app', { files: ['/*.log'], retainMs: 60_000, otlp }).flush()
    expect(records.map((one) => one.timeUnixNano)).toEqual(
      lines.map(() => records[0]?.observedTimeUnixNano),
    )
  }),
)
