/** Holdfast on a Patroni cluster, through a URL with three hosts. `HOLDFAST_FAILOVERS` changes the number of failovers. */
import { setTimeout as passMs } from 'node:timers/promises'
import { describe, expect, onTestFinished, test } from 'vitest'
import { lock } from '../../../../src/api/coordination.ts'
import { aggregate, projection, readWriteSplit } from '../../../../src/api/data.ts'
import { logicalDecoding, postgres } from '../../../../src/api/drivers/postgres.ts'
import { job, workflow } from '../../../../src/api/jobs.ts'
import { outbox, queue, topic } from '../../../../src/api/messaging.ts'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { saga } from '../../../../src/api/transactions.ts'
import { holdfast, outcomeOf } from '../../../../src/index.ts'
import { patroniCluster } from './patroni-cluster.ts'

const failovers = Number(process.env.HOLDFAST_FAILOVERS ?? 20)
const soon = (read) => expect.poll(read, { timeout: 180_000, interval: 100 })

/** One process of a shop. `done` hears of each effect. */
async function shop(urlOf, ports, done, events) {
  const database = postgres(urlOf(ports))
  const observe = [{ event: (name, fields) => events.push({ name, ...fields }) }]
  const node = holdfast({ namespace: 'shop', otherwise: database, observe })
  onTestFinished(() => node.stop({ drainMs: 0 }))
  const queues = ['message', 'order'].map((kind) => {
    const made = queue(node, kind)
    made.consume((id) => done(kind, id), { concurrency: 4, ttlMs: 10_000, attemptsMax: 100 })
    return made
  })
  const news = topic(node, 'news', { partitions: 2 })
  news.group('readers').consume((id) => done('event', id), { concurrency: 4 })
  const jobs = job(node, 'job')
  jobs.consume((id) => done('job', id), { concurrency: 4 })
  const flows = workflow(node, 'flow', {}, async (id, flow) => {
    await flow.step('first', () => id)
    await flow.step('second', () => done('workflow', id))
  })
  const sagas = saga(node, 'saga', { version: 1 })
    .step('reserve', { run: (id) => id, compensate: () => {} })
    .step('pay', { run: (id) => done('saga', id), pivot: true })
  const accounts = aggregate(node, 'account', { initial: 0, apply: (sum) => sum + 1 })
  const lines = projection(node, 'lines', {
    from: accounts,
    into: database,
    tables: { line: (name) => `CREATE TABLE ${name} (id text PRIMARY KEY)` },
    apply: (tx, id, _key, { line }) => tx.query(`INSERT INTO ${line} VALUES ($1)`, [id]),
  })
  const orders = outbox(node, 'orders', { from: logicalDecoding(urlOf(ports)) })
  const replicas = ports.map((port) => postgres(urlOf([port])))
  const split = readWriteSplit(node, 'shop', { primary: database, replicas })
  const mutex = lock(node, 'mutex', { ttlMs: 5_000 })
  await node.start()
  const calls = {
    message: (id) => queues[0].send(id, { id }),
    event: (id) => news.send(id, { id, key: id }),
    job: (id) => jobs.begin(id, { id }),
    workflow: (id) => flows.begin(id, { id }),
    saga: (id) => sagas.begin(id, { id }),
    async command(id) {
      await lines.wait((await accounts.run('ann', () => [id], { id })).position)
      done('command', id)
    },
    async order(id) {
      const { position } = await split.write(async (tx) => {
        await tx.query('INSERT INTO orders VALUES ($1)', [id])
        await orders.send(tx, queues[1], id)
      })
      const read = (tx) => tx.query('SELECT id FROM orders WHERE id = $1', [id])
      const found = await split.read(read, { atLeast: position }).catch(() => undefined)
      if (found?.rows.length === 0) done('stale read', id)
    },
    lock: (id) => mutex.run('key', ({ token }) => done('lock', id, token)),
  }
  return { calls, database }
}

engineSuiteWith(describe, { controlled: true })('patroni', 'a Patroni cluster', () => {
  test(`${failovers} failovers lose nothing that was acknowledged`, {
    timeout: 3_600_000,
  }, async () => {
    const cluster = await patroniCluster()
    const urlOf = (ports) =>
      `postgres://postgres:owner@${ports.map((port) => `127.0.0.1:${port}`)}/postgres`
    const [effects, tokens, events] = [new Set(), [], []]
    function done(kind, id, token) {
      effects.add(`${kind} ${id}`)
      if (token !== undefined) tokens.push(token)
    }
    const start = () => shop(urlOf, cluster.ports, done, events)
    const shops = [await start(), await start()]
    const query = async (text) => (await shops[0].database.transaction((tx) => tx.query(text))).rows
    await query('CREATE TABLE orders (id text PRIMARY KEY)')
    expect(events.filter(({ name }) => name === 'serverLost')).toEqual([])

    const [acknowledged, refused, invalid, lastOf] = [[], [], [], new Map()]
    let [count, isOver] = [0, false]
    onTestFinished(() => {
      isOver = true
    })
    const callers = Object.keys(shops[0].calls).map(async (kind) => {
      for (let round = 0; !isOver; round += 1) {
        const number = ++count
        try {
          await shops[round % 2].calls[kind](`${number}`)
          acknowledged.push(`${kind} ${number}`)
          lastOf.set(kind, number)
        } catch (error) {
          const outcome = error.outcome && outcomeOf(error)
          if (outcome === 'invalid') invalid.push(error)
          if (outcome === 'not-applied' && kind !== 'command') refused.push(`${kind} ${number}`)
        }
        await passMs(40)
      }
    })
    const allProgress = async () => {
      const since = count
      const stuck = () => Object.keys(shops[0].calls).filter((kind) => !(lastOf.get(kind) > since))
      await soon(stuck).toEqual([])
    }
    for (let round = 0; round < failovers; round += 1) {
      await allProgress()
      await cluster.failOver(cluster.faults[round % cluster.faults.length], allProgress)
    }
    isOver = true
    await Promise.all(callers)

    await soon(() => acknowledged.filter((one) => !effects.has(one))).toEqual([])
    const stored = new Set((await query('SELECT id FROM orders')).map(({ id }) => `order ${id}`))
    const lines = new Set((await query('SELECT id FROM line')).map(({ id }) => `command ${id}`))
    const isLost = (one) => /^(order|command)/.test(one) && !stored.has(one) && !lines.has(one)
    expect([...effects].filter(isLost)).toEqual([])
    await soon(() => [...stored].filter((one) => !effects.has(one))).toEqual([])
    expect(refused.filter((one) => effects.has(one))).toEqual([])
    expect([...effects].filter((one) => one.startsWith('stale'))).toEqual([])
    expect(tokens.filter((token, index) => token <= tokens[index - 1])).toEqual([])
    expect(invalid).toEqual([])
    process.stdout.write(
      `${acknowledged.length} of ${count} calls acknowledged, ${refused.length} refused\n`,
    )
  })
})
