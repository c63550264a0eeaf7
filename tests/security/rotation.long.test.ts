/** Key rotation on real engines: every feature stores values with one secret, and reads them with only the next. */
import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { describe, expect, it } from 'vitest'
import { configuration } from '../../src/api/coordination.ts'
import { aggregate, auditLog } from '../../src/api/data.ts'
import { nats } from '../../src/api/drivers/nats.ts'
import { redis } from '../../src/api/drivers/redis.ts'
import { job, workflow } from '../../src/api/jobs.ts'
import { outbox, queue, topic } from '../../src/api/messaging.ts'
import { engineSuiteWith, natsServer, redisServer } from '../../src/api/testing/engines.ts'
import { idempotency, participant, twoPhaseCommit } from '../../src/api/transactions.ts'
import {
  type HoldfastNode,
  holdfast,
  type RotationReport,
  reencrypt,
  refuse,
} from '../../src/index.ts'
import { until } from '../../src/testing/engines/until.ts'
import { type OwnDatabase, ownMariadb, ownPostgres, ownSqlite } from './databases.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const [older, newer] = ['o'.repeat(32), 'n'.repeat(32)]
/** More than a page of a scan. */
const many = Array.from({ length: 130 }, (_, index) => `é${index}`)
const nodeOf = ({ engines }: Pick<OwnDatabase, 'engines'>, secrets: string[], namespace = 'shop') =>
  holdfast({ namespace, secrets, observe: [], ...engines })
const counts = ({ kinds }: RotationReport, field: 'remaining' | 'rewritten') =>
  Object.fromEntries(
    kinds.filter((kind) => kind[field] > 0).map((kind) => [kind.kind, kind[field]]),
  )
const apply = (sum: number, cents: number) => sum + cents
const accountsOf = (node: HoldfastNode) =>
  aggregate(node, 'account', {
    initial: 0,
    snapshotVersion: 1,
    apply,
  })
const first = <Item>(list: () => AsyncIterable<Item>): Promise<Item> =>
  until('there is one', 60_000, async () => {
    for await (const item of list()) return item
    return undefined
  })

/** Those of the user's database: the first call stores `value`, and later ones give it. */
async function keptResults(
  node: HoldfastNode,
  own: OwnDatabase,
  value: string,
): Promise<unknown[]> {
  const effect = await own.transact((tx) =>
    participant(node, 'holds').apply(tx as never, 'a', () => value),
  )
  const { response } = await idempotency(node, 'charge', { ttlMs: 600_000 }).run(
    'a',
    1,
    ({ keep }) => own.transact((tx) => keep(tx, value)),
  )
  return [effect, response]
}

function features(node: HoldfastNode, own: OwnDatabase) {
  return {
    settings: configuration(node, 'bank', { initial: { iban: '' } }),
    orders: queue<string>(node, 'orders'),
    refused: queue<string>(node, 'refused'),
    news: topic<string>(node, 'news', { partitions: 2 }),
    exporting: job<string, string>(node, 'export'),
    approval: workflow(node, 'approval', {}, async (input: string, flow) => {
      const booked = await flow.transaction(
        'book',
        own.engines.database as never,
        () => `${input} booked`,
      )
      await flow.waitForSignal('approved' as never)
      return booked
    }),
  }
}

async function write(own: OwnDatabase, hasEvents: boolean): Promise<void> {
  await using node = nodeOf(own, [older])
  const { settings, orders, refused, news, exporting, approval } = features(node, own)
  refused.consume(() => refuse('no stock'), { concurrency: 1 })
  exporting.consume(async (input, { progress }) => progress(50).then(() => `${input} done`), {
    concurrency: 1,
  })
  await node.start()
  await settings.update(() => ({ iban: 'DE02' }))
  await Promise.all(
    many.flatMap((text) => [orders.send(text, { key: text }), news.send(text, { key: text })]),
  )
  await refused.send('dead', { key: 'k', headers: { card: '7' } })
  await first(() => refused.deadLetters())
  await exporting.run('ended', { id: 'ended' })
  await exporting.begin('debounced', {
    id: 'debounced',
    debounce: { key: 'k', delayMs: 600_000 },
  } as never)
  await approval.begin('claim', { id: 'open' })
  await until(
    'the step is in the journal',
    60_000,
    async () => (await (await node.port('jobs')).get('approval', ['open']))[0]?.state === 'delayed',
  )
  await keptResults(node, own, 'kept')
  for (let count = 0; hasEvents && count < 40; count += 1)
    await accountsOf(node).run('ann', () => [1])
  // Never started, so its row stays.
  await using idle = nodeOf(own, [older])
  await own.transact((tx) => outbox(idle, 'mail').send(tx, queue(idle, 'orders'), 'by outbox'))
}

async function read(own: OwnDatabase, hasEvents: boolean): Promise<void> {
  await using node = nodeOf(own, [newer])
  const { settings, orders, refused, news, exporting, approval } = features(node, own)
  const [ordered, heard] = [new Set<string>(), new Set<string>()]
  outbox(node, 'mail')
  orders.consume((text) => void ordered.add(text), { concurrency: 8 })
  news
    .group('late', { start: 'oldest' } as never)
    .consume((text) => void heard.add(text), { concurrency: 2 })
  await node.start()
  await until(
    'all are delivered',
    60_000,
    () => ordered.size === many.length + 1 && heard.size === many.length,
  )
  expect(settings.current()).toEqual({ iban: 'DE02' })
  expect(JSON.stringify(await first(() => refused.deadLetters()))).toMatch(/no stock/)
  expect(await exporting.find('ended')).toMatchObject({ input: 'ended', result: 'ended done' })
  expect(await exporting.find('debounced')).toMatchObject({ input: 'debounced' })
  await approval.signal('open', 'approved' as never, undefined as never)
  expect(await approval.wait('open')).toMatchObject({ result: 'claim booked' })
  expect(await keptResults(node, own, 'again')).toEqual(['kept', 'kept'])
  if (hasEvents) expect(await accountsOf(node).get('ann')).toBe(40)
}

async function expectRotated(own: OwnDatabase, hasEvents: boolean): Promise<void> {
  await write(own, hasEvents)
  await using stranger = nodeOf(own, [older], 'other')
  await queue(stranger, 'orders').send('untouched')
  await using node = nodeOf(own, [newer, older])
  const before = await reencrypt(node, { check: true })
  const kinds = [
    'answer',
    'effect',
    'job',
    'log',
    'outbox',
    'queue',
    'reason',
    'record',
    'workflow-step',
  ]
  expect(Object.keys(counts(before, 'remaining')).sort()).toEqual(
    [...kinds, ...(hasEvents ? ['event', 'snapshot'] : [])].sort(),
  )
  expect(before).toMatchObject({ oldSecrets: 'needed', secrets: [{ index: 1 }], unchecked: [] })
  expect(counts(before, 'remaining')).toMatchObject({ queue: many.length + 1, log: many.length })
  const after = await reencrypt(node)
  expect(counts(after, 'rewritten')).toEqual(counts(before, 'remaining'))
  expect(after.oldSecrets).toBe('unused')
  // A raw dump shows any column that the rotation does not know. Files also have free pages.
  if (!('file' in own)) expect(await own.copy()).not.toContain(`hf1.${before.secrets[0]?.keyId}`)
  await read(own, hasEvents)
}

const title = 'SC-5: after a rotation every feature needs only the new secret'

describe('on SQLite', () => {
  it(title, async () => {
    await using own = await ownSqlite()
    await expectRotated(own, true)
  })

  it('SC-5: plain events and results are encrypted, and decisions of commits are rewritten', async () => {
    await using own = await ownSqlite()
    const book = (node: HoldfastNode) =>
      twoPhaseCommit(node, 'transfer', { version: 1 }).step('book', {
        database: own.engines.database as never,
        run: () => 7,
      })
    await using plain = holdfast({ namespace: 'shop', observe: [], ...own.engines })
    await accountsOf(plain).run('ann', () => [5])
    await using early = nodeOf(own, [older])
    const transfer = book(early)
    await early.start()
    await transfer.run(1, { id: 'a' })
    await early.stop()
    await using node = nodeOf(own, [newer, older, 'unencrypted'])
    expect(counts(await reencrypt(node), 'rewritten')).toMatchObject({ event: 1, branch: 1 })
    await using late = nodeOf(own, [newer])
    expect(await accountsOf(late).get('ann')).toBe(5)
  })

  it('SC-5: audit entries, damaged values and unknown kinds keep the old secret', async () => {
    await using own = await ownSqlite()
    await using early = nodeOf(own, [older])
    const refunds = auditLog(early, 'refunds')
    await early.start()
    await own.transact((tx) => refunds.append(tx, { by: 'ada' }))
    await accountsOf(early).run('ann', () => [5])
    own.run(`UPDATE holdfast_event SET key = 'bob'`)
    early.encryption.encrypt('text', ['invoice', '7'])
    await early.stop()
    await using node = nodeOf(own, [newer, older])
    const report = await reencrypt(node)
    expect(counts(report, 'remaining')).toEqual({ audit: 1, event: 1 })
    expect(report).toMatchObject({ oldSecrets: 'needed', unchecked: [{ kind: 'invoice' }] })
    expect((await reencrypt(node, { check: true, ignore: ['invoice'] })).unchecked).toEqual([])
    expect((await auditLog(node, 'refunds').verify()).brokenAt).toBeUndefined()
  })

  it('SC-5: the command names a database that it was not given, and rotates one that it is', async () => {
    await using own = await ownSqlite()
    await using early = nodeOf(own, [older])
    await accountsOf(early).run('ann', () => [5])
    await early.stop()
    function command(...words: string[]) {
      const env = { ...process.env, HOLDFAST_SECRETS: `${newer},${older}` }
      const all = ['dist/tools/cli/main.js', 'reencrypt', '--namespace', 'shop', ...words]
      const { status, stdout } = spawnSync(process.execPath, all, { env, encoding: 'utf8' })
      return { status, said: words.includes('--json') ? JSON.parse(stdout) : stdout }
    }
    expect(command('--file', own.file, '--check', '--json')).toMatchObject({
      status: 1,
      said: { oldSecrets: 'unknown', unchecked: [{ kind: 'event' }] },
    })
    const engine = join(dirname(own.file), 'engine.mjs')
    writeFileSync(
      engine,
      `import { sqlite } from ${JSON.stringify(resolve('dist/api/drivers/sqlite.js'))}
      export const otherwise = sqlite(${JSON.stringify(own.file)})
      export const databases = [sqlite(${JSON.stringify(join(dirname(own.file), 'own.db'))})]`,
    )
    expect(command('--engine', engine, '--check').status).toBe(1)
    expect(command('--engine', engine).said).toContain(
      'events of aggregates: 1 checked, 1 rewritten',
    )
    expect(command('--engine', engine, '--check').status).toBe(0)
  })
})

engineSuite('postgres', 'on Postgres', () => {
  it(title, async () => {
    await using own = await ownPostgres()
    await expectRotated(own, true)
  })
})

engineSuite('mariadb', 'on MariaDB', () => {
  it(title, async () => {
    await using own = await ownMariadb()
    await expectRotated(own, false)
  })
})

engineSuite('redis', 'on Redis', () => {
  it('SC-5: jobs, records and queues are rewritten, and topics are counted', async () => {
    await using server = await redisServer()
    await using secondary = await ownSqlite()
    const own = { ...secondary, engines: { ...secondary.engines, otherwise: redis(server.url) } }
    await write(own, true)
    await using node = nodeOf(own, [newer, older])
    const report = await reencrypt(node)
    expect(counts(report, 'remaining')).toEqual({ log: many.length })
    await using late = nodeOf(own, [newer])
    const { exporting, approval } = features(late, own)
    await late.start()
    expect(await exporting.find('debounced')).toMatchObject({ input: 'debounced' })
    await approval.signal('open', 'approved' as never, undefined as never)
    expect(await approval.wait('open')).toMatchObject({ result: 'claim booked' })
  })
})

engineSuite('nats', 'on NATS', () => {
  it("SC-5: a broker's log is counted, its queue is named, and so is a broker that was not given", async () => {
    await using server = await natsServer()
    await using secondary = await ownSqlite()
    const broker = nats(server.url)
    const own = { engines: { ...secondary.engines, queues: broker, logs: broker } }
    await using early = nodeOf(own, [older])
    await Promise.all([
      queue(early, 'orders').send(1),
      topic(early, 'news', { partitions: 2 }).send(1),
    ])
    await early.stop()
    await using node = nodeOf(own, [newer, older])
    const report = await reencrypt(node)
    expect(counts(report, 'remaining')).toEqual({ log: 1 })
    expect(report.unchecked).toEqual([
      { kind: 'queue', reason: expect.stringContaining('"orders" has 1') },
    ])
    await using without = nodeOf(secondary, [newer, older])
    expect((await reencrypt(without)).unchecked.map(({ kind }) => kind)).toEqual(['log', 'queue'])
  })
})
