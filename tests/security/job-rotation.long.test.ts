/** Key rotation of jobs, workflows and schedules on real engines: afterwards they need only the new secret. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { describe, expect, it } from 'vitest'
import { redis } from '../../src/api/drivers/redis.ts'
import { job, schedules, workflow } from '../../src/api/jobs.ts'
import { queue } from '../../src/api/messaging.ts'
import { engineSuiteWith, redisServer } from '../../src/api/testing/engines.ts'
import { type HoldfastNode, holdfast, type RotationReport, reencrypt } from '../../src/index.ts'
import { until } from '../../src/testing/engines/until.ts'
import { type OwnDatabase, ownMariadb, ownPostgres, ownSqlite } from './databases.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const [older, newer] = ['o'.repeat(32), 'n'.repeat(32)]
/** More than a page of a scan. */
const many = Array.from({ length: 130 }, (_, index) => `é${index}`)
const nodeOf = (engines: object, secrets: string[]) =>
  holdfast({ namespace: 'shop', secrets, observe: [], ...engines })
const countOf = ({ kinds }: RotationReport, field: 'remaining' | 'rewritten') =>
  kinds.find(({ kind }) => kind === 'job')?.[field]

function features(node: HoldfastNode) {
  const exporting = job<string, string>(node, 'export')
  const approval = workflow(node, 'approval', {}, async (input: string, flow) => {
    const booked = await flow.step('book', () => `${input} booked`)
    for (const word of many) flow.emit('words', word)
    await flow.waitForSignal('approved')
    return booked
  })
  return { exporting, approval, digests: schedules(node, 'digest', { to: exporting }) }
}

async function write(engines: object): Promise<void> {
  await using node = nodeOf(engines, [older])
  const { exporting, approval, digests } = features(node)
  exporting.consume(async (input, { progress, log }) => {
    await Promise.all([progress(50), ...many.map(log)])
    return `${input} done`
  })
  await node.start()
  await exporting.run('ended', { id: 'ended', tags: { customer: 'c7' } })
  await Promise.all(many.map((id) => exporting.begin(id, { id, delayMs: 600_000 })))
  await exporting.begin('debounced', { id: 'debounced', debounce: { key: 'k', delayMs: 600_000 } })
  await exporting.begin('first', { id: 'moved', debounce: { key: 'm', delayMs: 600_000 } })
  await exporting.reschedule('moved', { input: 'moved' })
  await digests.set('ann', { everyMs: 600_000, input: 'weekly' })
  await approval.begin('claim', { id: 'open' })
  const store = await node.port('jobs')
  const isAsleep = async () => (await store.get('approval', ['open']))[0]?.state === 'delayed'
  await until('the run waits for its signal', 60_000, isAsleep)
}

async function read(engines: object): Promise<void> {
  await using node = nodeOf(engines, [newer])
  const { exporting, approval, digests } = features(node)
  await node.start()
  const ended = await exporting.find('ended')
  expect(ended).toMatchObject({ input: 'ended', result: 'ended done', progress: 50 })
  expect(ended?.logs.map(({ line }) => line)).toEqual(many)
  const inputs = []
  for await (const { input } of exporting.list({ status: 'delayed' })) inputs.push(input)
  expect(inputs.sort()).toEqual([...many, 'debounced', 'moved'].sort())
  expect(await digests.find('ann')).toMatchObject({ input: 'weekly' })
  await approval.signal('open', 'approved')
  expect(await approval.wait('open')).toMatchObject({ result: 'claim booked' })
  const words = []
  for await (const { value } of approval.stream('open', 'words')) words.push(value)
  expect(words).toEqual(many)
}

async function command(store: string, ...words: string[]): Promise<RotationReport> {
  const env = { HOLDFAST_SECRETS: `${newer},${older}` }
  const all = [
    'dist/tools/cli/main.js',
    'reencrypt',
    '--namespace',
    'shop',
    '--store',
    store,
    '--json',
  ]
  return JSON.parse(
    (await promisify(execFile)(process.execPath, [...all, ...words], { env })).stdout,
  )
}

/** The command runs while a worker begins, logs and completes jobs. */
async function expectRotated(engines: object, store: string): Promise<void> {
  await write(engines)
  await using node = nodeOf(engines, [newer, older])
  const remaining = countOf(await reencrypt(node, { check: true }), 'remaining')
  expect(remaining).toBeGreaterThan(3 * many.length)
  const busy = job<number, number>(node, 'busy')
  busy.consume((count, { log }) => log('working').then(() => count))
  await node.start()
  let isOver = false
  const rotating = command(store).finally(() => {
    isOver = true
  })
  for (let count = 0; !isOver; count += 1)
    expect(await busy.run(count)).toMatchObject({ result: count })
  const report = await rotating
  expect(report).toMatchObject({ oldSecrets: 'unused', unchecked: [] })
  expect(countOf(report, 'rewritten')).toBe(remaining)
  await node.stop()
  await read(engines)
}

const title = 'SC-5: the command rewrites every value of jobs, runs and schedules beside a worker'

describe('on SQLite', () => {
  it(title, async () => {
    await using own = await ownSqlite()
    await expectRotated({ otherwise: own.engines.otherwise }, own.file)
  })

  it('SC-5: the input of a job in the outbox is rewritten with its message', async () => {
    await using own = await ownSqlite()
    await leaveInOutbox(own)
    await using node = nodeOf(own.engines, [newer, older])
    expect(countOf(await reencrypt(node, { check: true }), 'remaining')).toBe(4)
    const report = await reencrypt(node)
    expect([report.oldSecrets, countOf(report, 'rewritten')]).toEqual(['unused', 4])

    await using late = nodeOf(own.engines, [newer])
    const inputs: string[] = []
    job<string, void>(late, 'export').consume((input) => void inputs.push(input))
    await late.start()
    await expect
      .poll(() => inputs.sort(), { timeout: 60_000 })
      .toEqual(['bare', 'tags', 'unique', 'waits'])
  })
})

/** The transaction commits after the node has stopped, so no relay takes the jobs. */
async function leaveInOutbox(own: OwnDatabase): Promise<void> {
  await using node = nodeOf(own.engines, [older])
  const exporting = job<string, string>(node, 'export')
  await node.start()
  await own.transact(async (tx) => {
    exporting.beginIn(tx, 'bare')
    exporting.beginIn(tx, 'tags', { tags: { customer: 'c7' } })
    exporting.beginIn(tx, 'unique', { unique: { key: 'k' } })
    exporting.beginIn(tx, 'waits', { debounce: { key: 'k', delayMs: 1 } })
    await node.stop({ drainMs: 0 })
  })
}

engineSuite('postgres', 'on Postgres', () => {
  it(title, async () => {
    await using own = await ownPostgres()
    await expectRotated(own.engines, own.url)
  })
})

engineSuite('mariadb', 'on MariaDB', () => {
  it(title, async () => {
    await using own = await ownMariadb()
    await expectRotated(own.engines, own.url)
  })
})

engineSuite('redis', 'on Redis', () => {
  it(title, async () => {
    await using server = await redisServer()
    await expectRotated({ otherwise: redis(server.url) }, server.url)
  })
})

engineSuite('redis', 'queues on Redis', () => {
  it('SC-5: messages and dead letters need only the new secret', async () => {
    await using server = await redisServer()
    const engines = { otherwise: redis(server.url) }
    await using early = nodeOf(engines, [older])
    const orders = queue(early, 'orders', { followers: 'park' })
    orders.consume(() => Promise.reject(new Error('no stock')), { concurrency: 1, attemptsMax: 1 })
    await early.start()
    await orders.send('first', { id: 'dead', key: 'k' })
    await Promise.all(many.map((id) => orders.send(id, { id, delayMs: 600_000 })))
    await until('one is dead', 60_000, async () => (await orders.stats()).dead === 1)
    await early.stop()

    await using node = nodeOf(engines, [newer, older])
    expect((await reencrypt(node, { check: true })).oldSecrets).toBe('needed')
    expect((await reencrypt(node)).oldSecrets).toBe('unused')
    await using late = nodeOf(engines, [newer])
    const { admin } = await late.port('queues')
    expect(await admin?.find('orders', 'dead')).toMatchObject([
      {
        message: { body: expect.stringContaining('first') },
        reason: expect.stringContaining('no stock'),
      },
    ])
  })
})
