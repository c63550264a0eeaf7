// One process of a small store without a supervisor: web calls order, order calls stock and payment, payment calls bank.
// Web mounts the console. One order is late, because its label cannot be printed.
import { appendFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { serve as listen } from '@hono/node-server'
import { dynamicRules, holdfast, refuse } from 'holdfast'
import { dashboard, inspectable } from 'holdfast/console'
import { configuration, election, lock } from 'holdfast/coordination'
import { sqlite } from 'holdfast/drivers/sqlite'
import { queue, topic } from 'holdfast/messaging'
import { logs, span, traceRecorder } from 'holdfast/observability'
import { circuitBreaker, limiter, policy, tokenBucket } from 'holdfast/resilience'
import { client, procedure, serve, service } from 'holdfast/services'
import { saga } from 'holdfast/transactions'
import { Hono } from 'hono'
import { mount } from 'hono/mount'
import { impatient } from './impatient.live-child.mjs'

const [instance, folder, slow] = process.argv.slice(2)
const [role] = instance.split('-')
const node = holdfast({
  namespace: 'store',
  process: instance,
  release: '1.4.0',
  otherwise: sqlite(`${folder}/store.db`),
  records: impatient(sqlite(`${folder}/records.db`)),
  search: sqlite(`${folder}/search.db`),
  observe: [traceRecorder()],
})
inspectable(node)
process.on('disconnect', () => process.exit())

const callees = { web: ['order'], order: ['stock', 'payment'], payment: ['bank'] }[role] ?? []
const serviceOf = (name) => service(name, { procedures: { work: procedure() } })
const clients = callees.map((name) => client(node, serviceOf(name), { timeoutMs: 30_000 }))
async function work() {
  await sleep(role === slow ? 800 : 5)
  const line = { time: Date.now(), level: role === slow ? 'warn' : 'info', msg: `${role} is done` }
  appendFileSync(`${folder}/${instance}.log`, `${JSON.stringify(line)}\n`)
  for (const callee of clients) await callee.work()
}

async function web() {
  const limit = limiter(node, 'checkout', {
    rate: tokenBucket({ count: 600, everyMs: 60_000 }),
    outage: 'allow',
  })
  const guarded = policy(node, 'orders', [circuitBreaker({ failureShareMax: 0.9, openMs: 500 })])
  dynamicRules(node)
  const visits = topic(node, 'visits')
  visits.group('statistics').consume(() => {}, { concurrency: 1 })
  const checkOut = () => Promise.allSettled([limit.take('ann'), visits.send(1), guarded.run(work)])
  setInterval(() => span(node, 'check out', checkOut), 250)
  logs(node, 'store', { files: [`${folder}/*.log`], retainMs: 86_400_000 })
  const app = new Hono()
  app.all('/admin/holdfast/*', mount(dashboard(node, { allow: () => true })))
  app.all('/support/*', mount(dashboard(node, { allow: () => 'view' })))
  return new Promise((resolve) =>
    listen({ fetch: app.fetch, hostname: '127.0.0.1', port: 0 }, resolve),
  )
}

async function order() {
  const printer = configuration(node, 'printer', { initial: { online: false } })
  const labels = queue(node, 'labels')
  const printed = new Set()
  const print = ({ orderId }) =>
    printer.current().online ? void printed.add(orderId) : refuse('the printer is offline')
  labels.consume(print, { concurrency: 4 })
  // The shortest `ttlMs` sets the pace at which the node looks for what is due.
  saga(node, 'pace', { version: 1, ttlMs: 100 }).step('none', { run() {} })
  const orderId = 'o-7f3a'
  const orders = saga(node, 'order', { version: 1 })
    .step('pay', { run() {}, pivot: true })
    .step('ship', { run: () => printed.has(orderId) || refuse('its label is not printed') })
  await node.start()
  await labels.send({ orderId }, { id: `label-${orderId}` })
  await orders.begin({ sku: 'sea-salt' }, { id: orderId })
}

function contend() {
  election(node, 'billing', { ttlMs: 60_000 }).lead(({ signal }) =>
    sleep(3_600_000, null, { signal }),
  )
  lock(node, 'ledger', { ttlMs: 60_000 })
    .acquire('today')
    .catch(() => {})
}

async function many() {
  const shelves = lock(node, 'shelf', { ttlMs: 600_000 })
  const names = Array.from({ length: 1_000 }, (_, index) => `aisle-${index}`)
  for (const name of names) queue(node, name)
  await Promise.all(names.map((name) => shelves.acquire(name)))
}

if (role !== 'web') serve(node, serviceOf(role), { work }, { ttlMs: 60_000 })
const { port } = (await { web, order, many, payment: contend, bank: contend }[role]?.()) ?? {}
await node.start()
process.send({ port })
