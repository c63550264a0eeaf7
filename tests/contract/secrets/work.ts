/** The cases of jobs, messages and transactions. */

import { job, schedules, workflow } from '../../../src/api/jobs.ts'
import { outbox, queue, topic, transactionalMessage, webhook } from '../../../src/api/messaging.ts'
import {
  branch,
  choreography,
  idempotency,
  mvcc,
  participant,
  remoteBranch,
  saga,
  tcc,
  threePhaseCommit,
  transaction,
  transactionalStore,
  twoPhaseCommit,
} from '../../../src/api/transactions.ts'
import { refuse } from '../../../src/index.ts'
import { eventually } from '../harness/checks.ts'
import { first } from '../probes/jobs/shared.ts'
import { databaseOf, service } from '../probes/transactions/application.ts'
import { data, fail, headers, mismatch, type SecretsCase, schema, secret } from './audit.ts'

const once = { concurrency: 1, attemptsMax: 1 }
const bad = { ...data, isBad: true }
const failIfBad = ({ isBad }) => (isBad ? fail() : data)

/** Its URL has the secret, and so has each response. */
async function echoService(scene, status: number) {
  const url = await service(scene, `echo ${status}`, (request, response) => {
    response.writeHead(status, { 'content-type': 'application/json', ...headers })
    request.resume().on('end', () => response.end(JSON.stringify(data)))
  })
  return `${url}/hook?card=${secret}`
}

const commits =
  (protocol, options = {}): SecretsCase =>
  async (audit) => {
    const database = databaseOf(audit)
    const run = (input) => audit.look().then(() => failIfBad(input))
    const sale = protocol(audit.node, 'sale', options).step('pay', { database, run })
    await audit.node.start()
    for (const input of [data, bad]) await sale.run(input)
  }

export const workCases: Record<string, SecretsCase> = {
  async jobs({ node, look, fails }) {
    const mails = job(node, 'mail')
    mails.consume(async (input, { progress, log }) => {
      await Promise.all([progress(data), log(secret)])
      await look()
      return failIfBad(input)
    }, once)
    await node.start()
    for (const input of [data, bad]) await mails.run(input)
    await mails.begin(data, { delayMs: 60_000 })
    await fails(() => job(node, 'checked', { schema }).begin(mismatch))
    await fails(() => mails.begin({ ...data, call() {} }))
  },

  async workflows({ node, look, fails }) {
    const shipping = workflow(node, 'shipping', async (input) => input)
    const orders = workflow(node, 'order', async (input, flow) => {
      await flow.step('pay', () => data, { compensate() {} })
      await flow.run('ship', shipping, data)
      await flow.waitForSignal('note')
      await flow.exclusive('stock', () => flow.step('look', look))
      return flow.step('mail', () => failIfBad(input), { attemptsMax: 1 })
    })
    await node.start()
    for (const [id, input] of Object.entries({ data, bad })) {
      await orders.begin(input, { id })
      await orders.signal(id, 'unread', data)
      await orders.signal(id, 'note', data)
      await orders.wait(id)
    }
    await fails(() => workflow(node, 'checked', { schema }, async () => {}).begin(mismatch))
  },

  async schedules({ node, fails }) {
    const digests = schedules(node, 'digest', { to: job(node, 'digest', { schema }) })
    await node.start()
    await digests.set('ann', { everyMs: 86_400_000, input: data })
    await digests.trigger('ann')
    await fails(() => digests.set('bob', { everyMs: 86_400_000, input: mismatch }))
  },

  async 'queues and delivery'({ node, scene, look, fails }) {
    const orders = queue(node, 'orders', { schema })
    orders.consume(() => look().then(fail), once)
    await node.start()
    await orders.send(data, { headers })
    // Another release sends what this one cannot read.
    await queue((await scene.start()).node, 'orders').send(mismatch, { headers })
    await eventually(async () => (await orders.stats()).dead === 2, 'no dead letters')
    await orders.send(data, { headers, delayMs: 60_000 })
    await fails(() => orders.send(mismatch))
    await fails(() => orders.send(data, { headers: { 'holdfast-card': secret } }))
    await fails(() => orders.send(data, { headers: secret }))
  },

  async topics({ node, fails }) {
    const placed = topic(node, 'placed', { partitions: 1, schema })
    const group = placed.group('mail')
    group.consume(() => refuse('no address'), once)
    await node.start()
    await placed.send(data, { headers })
    await eventually(() => first(group.deadLetters()), 'no dead letter')
    await fails(() => placed.send(mismatch))
  },

  async 'the outbox'(audit) {
    const url = await echoService(audit.scene, 409)
    const to = remoteBranch(url, { headers: () => headers })
    const orders = queue(audit.node, 'orders', { schema })
    const events = outbox(audit.node, 'events', { to })
    const send = (...message) => databaseOf(audit).transaction((tx) => events.send(tx, ...message))
    await audit.node.start()
    await send(orders, data, { headers })
    await send(to, data)
    await audit.until('outboxMessageParked')
    await audit.fails(() => send(orders, mismatch))
  },

  async 'transactional messages'({ node, look, fails }) {
    const to = queue(node, 'orders', { schema })
    const paid = transactionalMessage(node, 'paid', { to, checkBack: () => 'unknown' })
    await node.start()
    await paid.send(data, () => look().then(() => data), { id: 'a', headers })
    await fails(() => paid.send(data, fail, { id: 'b', headers }))
    await fails(() => paid.send(mismatch, () => {}, { id: 'c' }))
  },

  async webhooks({ node, scene, until }) {
    const urls = await Promise.all([200, 410, 500].map((status) => echoService(scene, status)))
    const shipped = webhook(node, 'shipped', {
      allow: urls.map((url) => new URL(url).host),
      secrets: () => [`whsec_${secret.repeat(4)}`],
      headers: () => headers,
    })
    await node.start()
    for (const [at, url] of urls.entries())
      await shipped.send(data, { id: `a${at}`, to: url.replace('hook', secret) })
    for (const event of ['webhookDelivered', 'webhookGivenUp', 'webhookFailed']) await until(event)
  },

  async sagas({ node, look, fails }) {
    const orders = saga(node, 'order')
      .step('pay', { run: () => data, compensate: () => data })
      .each('pack', { items: () => [data], run: () => data, compensate() {} })
      .step('ship', {
        run: (input) => look().then(() => failIfBad(input)),
        compensate() {},
        attemptsMax: 1,
      })
    const checked = saga(node, 'checked', { input: schema }).step('pay', { run() {} })
    await node.start()
    for (const input of [data, bad]) await orders.run(input)
    await fails(() => checked.run(mismatch))
  },

  async TCC({ node, look }) {
    const settle = { confirm: () => data, cancel: () => data }
    const booking = tcc(node, 'booking')
      .step('seat', { try: () => data, ...settle })
      .step('meal', { try: (input) => look().then(() => failIfBad(input)), ...settle })
    await node.start()
    for (const input of [data, bad]) await booking.run(input)
  },

  'two-phase commit': commits(twoPhaseCommit),
  'three-phase commit': commits(threePhaseCommit, { network: 'never-splits' }),

  async 'remote branches'(audit) {
    const { node, scene } = audit
    const remote = async (status) =>
      remoteBranch(await echoService(scene, status), { headers: () => headers })
    const orders = saga(node, 'order')
      .step('pay', { remote: await remote(200), input: () => data })
      .step('ship', { remote: await remote(409), pivot: true })
    const database = databaseOf(audit)
    const stock = branch(node, 'stock', {
      database,
      input: schema,
      run: () => data,
      compensate() {},
    })
    await node.start()
    await orders.run(data)
    const call = { protocol: 'saga', operation: 'action', branchId: '01', timeoutMs: 60_000 }
    await stock.rpc({ ...call, id: 'a', gid: 'a', input: data })
    audit.record(
      await Promise.allSettled([stock.rpc({ ...call, id: 'b', gid: 'b', input: mismatch })]),
    )
  },

  async choreography({ node, until }) {
    const from = topic(node, 'events', { partitions: 1 })
    choreography(node, 'delivery', { from, id: () => 'a', end() {}, timeoutMs: 1, overdue: fail })
    await node.start()
    await from.send(data, { headers })
    await until('transactionStepFailed')
  },

  async idempotency({ node, look, fails }) {
    const charges = idempotency(node, 'charge', { ttlMs: 60_000 })
    await node.start()
    await charges.run('a', data, () => look().then(() => data))
    await charges.run('a', data, fail)
    await fails(() => charges.run('a', bad, fail))
    await fails(() => charges.run('b', data, fail))
  },

  async participants(audit) {
    const database = databaseOf(audit)
    const stock = participant(audit.node, 'stock', { database })
    await audit.node.start()
    await database.transaction((tx) => stock.apply(tx, 'a', () => data))
    await audit.fails(() => database.transaction((tx) => stock.apply(tx, 'b', fail)))
  },

  async isolation(audit) {
    const options = { database: databaseOf(audit), isolation: 'serializable' }
    const withdraw = transaction(audit.node, 'withdraw', options)
    await audit.node.start()
    await withdraw.run((tx) => tx.query('SELECT $1::text', [secret]))
    await audit.fails(() => withdraw.run((tx) => tx.query('SELECT $1::text', [secret]).then(fail)))
  },

  async 'transactional store'({ node, fails }) {
    const seats = transactionalStore(node, 'seats', { control: mvcc() })
    await node.start()
    await seats.run((tx) => tx.set('a', data))
    await fails(() => seats.run((tx) => tx.set('a', data).then(fail)))
  },
}
