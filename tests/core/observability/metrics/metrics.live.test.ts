/** The shipped dashboard and rules, against what real features emit, against promtool, and in a Prometheus that scrapes the shop. */
import { execFileSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { holdfast } from 'holdfast'
import { lock } from 'holdfast/coordination'
import { cache, lru } from 'holdfast/data'
import { mariadb } from 'holdfast/drivers/mariadb'
import { postgres } from 'holdfast/drivers/postgres'
import { sqlite } from 'holdfast/drivers/sqlite'
import { job, schedules, workflow } from 'holdfast/jobs'
import { outbox, queue, topic } from 'holdfast/messaging'
import { alert, prometheus } from 'holdfast/observability'
import { circuitBreaker, limiter, policy, timeout, tokenBucket } from 'holdfast/resilience'
import { client, procedure, serve, service } from 'holdfast/services'
import {
  engineSuiteWith,
  mariadbServer,
  postgresServer,
  prometheusServer,
} from 'holdfast/testing/engines'
import { branch, saga, tcc, twoPhaseCommit } from 'holdfast/transactions'
import { createPool } from 'mysql2/promise'
import pg from 'pg'
import { Registry } from 'prom-client'
import { afterAll, describe, expect, it, onTestFinished } from 'vitest'
import { projectFolder, shops } from '../../../examples/shop/running-shop.ts'

const engineSuite = engineSuiteWith(describe)
const house = shops()
afterAll(house.close, 60_000)
const patiently = { timeout: 150_000, interval: 100 }

const shipped = (name: string) => readFileSync(join(projectFolder, 'monitoring', name), 'utf8')
const rules = shipped('alerts.yml')
const targets: { expr: string; legendFormat: string }[] = JSON.parse(
  shipped('grafana-dashboard.json'),
).panels.flatMap((panel: { targets: unknown }) => panel.targets)

/** The metrics and labels that a rule or a panel names and the scrape lacks. */
function missingIn(scrape: string): string[] {
  const uses = [...rules.split('- alert:'), ...targets.map((one) => one.expr + one.legendFormat)]
  return uses.flatMap((use) => {
    const labels = [...use.matchAll(/by \((.+?)\)|\$labels\.(\w+)|\{\{(\w+)\}\}|(\w+="\w+")/g)]
      .flatMap((match) => match.slice(1).join('').split(', '))
      .filter((label) => !['job', 'instance'].includes(label))
      .map((label) => (label.includes('=') ? label : `${label}="`))
    for (const [, label, values = ''] of use.matchAll(/(\w+)=~"([\w|]+)"/g))
      labels.push(...values.split('|').map((value) => `${label}="${value}"`))
    const names = use.match(/holdfast_\w+/g) ?? []
    const linesOf = (name: string) => scrape.match(new RegExp(`^${name}[ {].*`, 'gm'))?.join() ?? ''
    return [
      ...names.filter((name) => linesOf(name) === ''),
      ...labels.filter((label) => !names.some((name) => linesOf(name).includes(label))),
    ]
  })
}

/** Asks a pool of two for three connections. */
async function expectExhausted(
  registry: Registry,
  pool: string,
  connect: () => Promise<{ release(): void }>,
): Promise<void> {
  const held = [await connect(), await connect()]
  const third = connect()
  const scrape = await registry.metrics()
  for (const connection of held) connection.release()
  await third.then((connection) => connection.release())
  expect(scrape).toContain(`holdfast_pool_connections{pool="${pool}",state="busy"} 2`)
  expect(scrape).toContain(`holdfast_pool_connections_max{pool="${pool}"} 2`)
  expect(scrape).toMatch(/^holdfast_pool_waiting\S+ [1-9]/m)
}

it('ME-4: a stall of the event loop counts for every sample that it prevented', async () => {
  const registry = new Registry()
  prometheus(registry)
  expect(() => prometheus(registry)).toThrow(/already/)
  await registry.metrics()
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 510)
  await new Promise((resolve) => setTimeout(resolve, 150))
  const [, seconds] = /loop_delay_seconds_sum (.*)/.exec(await registry.metrics()) ?? []
  expect(Number(seconds)).toBeGreaterThan(0.4 + 0.3 + 0.2 + 0.1)
})

engineSuite('postgres', 'metrics on Postgres', () => {
  it('ME-4: features emit every metric and label of the dashboard and the rules', async () => {
    const server = await postgresServer()
    onTestFinished(server.stop)
    const pool = new pg.Pool({ connectionString: server.url, max: 2 }).on('error', () => {})
    onTestFinished(() => pool.end())
    const registry = new Registry()
    const observe = [prometheus(registry)]
    const node = holdfast({ namespace: 'metrics', otherwise: postgres(pool), observe })
    onTestFinished(() => node.stop({ drainMs: 0 }))
    await node.port('leases')
    await expectExhausted(registry, 'postgres', () => pool.connect())
    expect(missingIn(await registry.metrics())).toContain('holdfast_queue_oldest_seconds')

    const bank = service('bank', { procedures: { pay: procedure(), fail: procedure() } })
    serve(
      node,
      bank,
      { pay: () => 1, fail: () => Promise.reject(new Error('planted')) },
      { ttlMs: 120_000 },
    )
    const orders = queue(node, 'orders')
    orders.consume(async () => {}, { concurrency: 1, ttlMs: 60_000 })
    topic(node, 'news')
      .group('mail')
      .consume(async () => {}, { concurrency: 1, ttlMs: 60_000 })
    const order = saga(node, 'order', { version: 1 }).step('pay', { run: () => 1 })
    twoPhaseCommit(node, 'transfer', { version: 1 }).step('pay', {
      database: postgres(pool),
      run() {},
    })
    branch(node, 'reserve', { database: postgres(pool), try() {}, confirm() {}, cancel() {} })
    const failing = tcc(node, 'checkout', { version: 1 }).step('pay', {
      try() {},
      confirm: () => Promise.reject(new Error('planted')),
      cancel() {},
    })
    alert(node, 'always', { when: () => 1, above: 0, forMs: 0 })
    const exporting = job(node, 'export')
    exporting.consume(() => Promise.reject(new Error('planted')), { attemptsMax: 2 })
    const refund = workflow(node, 'refund', {}, () => 1)
    await schedules(node, 'refunds', { to: refund }).set('often', { everyMs: 200 })
    outbox(node, 'events')
    const rate = tokenBucket({ count: 1, everyMs: 60_000 })
    await limiter(node, 'buying', { rate, outage: 'allow' }).take('ann')
    const guarded = policy(node, 'bank', [
      circuitBreaker({ failureShareMax: 0.5, openMs: 60_000 }),
      timeout({ timeoutMs: 1 }),
    ])
    await guarded.run(() => new Promise(() => {})).catch(() => {})
    await job(node, 'renamed').begin(1)
    await node.start()
    await failing.begin(1)
    await exporting.run(1)
    const calls = client(node, bank, { timeoutMs: 60_000 })
    await calls.pay(undefined)
    await calls.fail(undefined).catch(() => {})
    await orders.send(1)
    await order.run(1, { id: 'one' })
    const load = async (key) => (key === 'bad' ? Promise.reject(new Error('planted')) : key)
    const caches = [
      cache(node, 'near', { load, freshMs: 600_000, near: lru({ entriesMax: 10 }) }),
      cache(node, 'shared', { load, freshMs: 600_000 }),
      cache(node, 'stale', { load, freshMs: 1, staleMs: 600_000 }),
    ]
    await expect(caches[0].get('bad')).rejects.toThrow()
    const missing = async () => {
      for (const each of caches) await each.get('key')
      // Taken again if a stall of the machine has ended it before its first renewal.
      await lock(node, 'renewed', { ttlMs: 2_000 }).tryAcquire('key')
      return missingIn(await registry.metrics())
    }
    await expect.poll(missing, patiently).toEqual([])
  })
})

engineSuite('mariadb', 'metrics on MariaDB', () => {
  it('ME-4: an exhausted pool of mysql2 shows', async () => {
    const server = await mariadbServer()
    onTestFinished(server.stop)
    const pool = createPool({ uri: server.url, connectionLimit: 2 })
    onTestFinished(() => pool.end())
    const registry = new Registry()
    const observe = [prometheus(registry)]
    const node = holdfast({ namespace: 'metrics', otherwise: mariadb(pool), observe })
    onTestFinished(() => node.stop())
    await node.port('leases')
    await expectExhausted(registry, 'mariadb', () => pool.getConnection())
  })
})

engineSuite('prometheus', 'Prometheus', () => {
  const promtool = (args: string, input = '') =>
    execFileSync('promtool', args.split(' '), { cwd: projectFolder, input, encoding: 'utf8' })

  it('ME-4: promtool finds every rule quiet in health, and firing in trouble', () => {
    expect(promtool('check rules monitoring/alerts.yml')).toContain('SUCCESS')
    expect(promtool('test rules tests/core/observability/metrics/alerts.test.yml')).toContain(
      'SUCCESS',
    )
    expect(
      promtool('test rules tests/core/observability/metrics/cluster-alerts.test.yml'),
    ).toContain('SUCCESS')
  })

  it('ME-3: promtool accepts a scrape with hostile names and labels', async () => {
    const registry = new Registry()
    const { count, measure } = prometheus(registry)
    const labels = { le: '"}\n\\', __name__: '\ud800', '': 'x'.repeat(9_999), '1 ä': 'a' }
    count('odd name\n', labels)
    measure('oddMs', 1, labels)
    expect(promtool('check metrics', await registry.metrics())).toBe('')
  })

  it('scrapes the shop, and its alert fires when a queue ages', async () => {
    const shop = await house.startShop({ environment: { HOLDFAST_SHOP_OBSERVE: 'metrics' } })
    // The shipped rule with seconds for minutes; promtool has tested its own numbers.
    const sooner = join(house.freshFolder(), 'alerts.yml')
    writeFileSync(sooner, rules.replace(/> 60(\s+for:) 2m/, '> 1$1 1s'))
    const targetFiles = [`${shop.dataFolder}/metrics/*.json`]
    const { query, stop } = await prometheusServer({ targetFiles, ruleFiles: [sooner] })
    onTestFinished(stop)
    await shop.untilEnded(await shop.order('first'))
    await expect.poll(() => query('up == 1'), patiently).toHaveLength(8)
    await expect
      .poll(() => query('sum(holdfast_sagas_ended_total)'), patiently)
      .toMatchObject([{ value: 1 }])
    for (const { expr } of targets) {
      await query(expr.replaceAll('$__rate_interval', '1m').replace(/\$\w+/g, '.*'))
    }
    const [
      {
        targets: [address],
      },
    ] = JSON.parse(readFileSync(`${shop.dataFolder}/metrics/order-1.json`, 'utf8'))
    expect(promtool('check metrics', await (await fetch(`http://${address}`)).text())).toBe('')

    const firing = () => query('ALERTS{alertname="HoldfastQueueAging",alertstate="firing"}')
    expect(await firing()).toEqual([])
    // Somebody leaves a transaction open in the database that the consumers of letters write to.
    const forgotten = new DatabaseSync(`${shop.dataFolder}/order.db`)
    forgotten.exec('PRAGMA busy_timeout = 60000; BEGIN IMMEDIATE')
    const node = holdfast({
      namespace: 'shop',
      otherwise: sqlite(`${shop.dataFolder}/platform.db`),
    })
    onTestFinished(() => node.stop())
    const send = () => queue(node, 'letters').send({ orderId: 'late', userId: 'ann' })
    await Promise.all(Array.from({ length: 500 }, send))
    await expect.poll(firing, patiently).toMatchObject([{ labels: { queue: 'letters' } }])
    forgotten.close()
    await expect.poll(firing, patiently).toEqual([])
  })
})
