import { Console } from 'node:console'
import nodeCrypto, { randomBytes, randomUUID, randomUUIDv7 } from 'node:crypto'
import { Writable } from 'node:stream'
import { pino } from 'pino'
import { afterEach, expect, it } from 'vitest'
import { job, workflow } from '../../../../src/api/jobs.ts'
import { crashAtEveryStep } from '../../../../src/testing/test-node/crash-at-every-step.ts'

const globalsNow = () => [
  Date,
  Date.now,
  Date.prototype.constructor,
  Math.random,
  performance.now,
  process.hrtime,
  process.hrtime.bigint,
  crypto.randomUUID,
  nodeCrypto.randomInt,
  randomUUID,
]
const originals = globalsNow()
afterEach(() => {
  expect(globalsNow().map((value, index) => value === originals[index])).not.toContain(false)
})

const scenarioOf = (between) => () => ({
  define: (node) =>
    workflow(node, 'order', {}, async (_, flow) => {
      await flow.step('first', () => [Date.now(), Math.random(), randomUUID()])
      await between(flow, node)
      await flow.step('second', async () => new Date().toISOString())
    }),
  run: (order) => order.run(null, { id: 'o1' }),
  check: (_order, end) => expect(end).toEqual({ status: 'completed' }),
})

it.each([
  ['Date.now()', 'flow.now()', () => Date.now()],
  ['new Date()', 'new Date(flow.now())', () => new Date()],
  ['Date()', 'new Date(flow.now())', () => Date()],
  ['Temporal.Now.instant()', 'flow.now()', () => Temporal.Now.instant()],
  ['crypto.randomUUIDv7()', 'flow.uuid()', () => randomUUIDv7()],
  ['Math.random()', 'flow.random()', () => Math.random()],
  ['performance.now()', 'flow.now()', () => performance.now()],
  ['process.hrtime()', 'flow.now()', () => process.hrtime()],
  ['process.hrtime.bigint()', 'flow.now()', () => process.hrtime.bigint()],
  ['crypto.randomUUID()', 'flow.uuid()', () => crypto.randomUUID()],
  ['crypto.randomUUID()', 'flow.uuid()', () => randomUUID()],
  ['crypto.randomBytes()', 'flow.random()', () => randomBytes(4)],
  ['crypto.getRandomValues()', 'flow.random()', () => crypto.getRandomValues(new Uint8Array(1))],
])('reports %s, its place, and %s as the remedy', async (call, remedy, read) => {
  const error = await crashAtEveryStep(scenarioOf(read)).catch((thrown) => thrown)
  expect(error.name).toBe('CrashTestError')
  expect(error.message).toContain(`workflow "order" called ${call} outside a step, in run "o1"`)
  expect(error.message).toMatch(/determinism-guard\.sim\.test\.ts:\d+/)
  expect(error.message).toContain(`use ${remedy}`)
})

it('reports a read that only the new code makes', async () => {
  const test = crashAtEveryStep(() => ({
    ...scenarioOf(() => {})(),
    redefine: scenarioOf(() => Date.now())().define,
  }))
  await expect(test).rejects.toMatchObject({
    point: 'before `first` ran',
    message: expect.stringContaining('called Date.now()'),
  })
})

it('allows recorded values, given dates, children, and the timestamps of loggers', async () => {
  const lines = []
  const sink = new Writable({
    write(line, _encoding, done) {
      lines.push(`${Date.now()} ${line}`)
      done()
    },
  })
  const [logger, output] = [pino(sink), new Console(sink)]
  let mail: unknown
  async function between(flow, node) {
    const date = new Date(flow.now())
    expect([date instanceof Date, date.constructor === Date]).toEqual([true, true])
    expect(new Date(Date.UTC(2027, 0)).getTime()).toBe(Date.parse('2027-01-01'))
    logger.info('pino')
    output.log('console')
    node.observer.count('ordersSeen')
    await flow.run('mail', mail, { atMs: date.getTime(), id: flow.uuid(), share: flow.random() })
  }
  const scenario = scenarioOf(between)()
  function define(node) {
    mail = job(node, 'mail')
    mail.consume(() => Date.now())
    return scenario.define(node)
  }
  const options = { observe: [{ count: () => void Date.now() }], secrets: ['s'.repeat(32)] }
  const { points } = await crashAtEveryStep(() => ({ ...scenario, define }), options)
  expect(points).toHaveLength(9)
  expect(lines.join()).toMatch(/pino.*console/s)
})

it('blames only the guilty one of concurrent tests', async () => {
  const busy = setInterval(() => Math.random() + Date.now(), 0)
  const reads = [() => {}, () => Math.random(), (flow) => flow.sleep('rest', 1_000)]
  const ends = await Promise.allSettled(reads.map((read) => crashAtEveryStep(scenarioOf(read))))
  clearInterval(busy)
  expect(ends.map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'fulfilled'])
})
