// What observing costs the shop: the processor time of all its processes for one order, without the load client.
//
//   npm run build && node bench/peers/shop-observed.mjs [--only traces] [--rounds 10] [--lives 5] [--orders 1200] [--warm 2000]
//
// A shop without observers runs beside those that `--only` names. One of them takes about four minutes on two cores.
//   traces         the recorder. Nothing is sampled away: it records every span of every order
//   metrics        Prometheus, scraped every 15 s
//   opentelemetry  the peer: the SDK with its batch processor, which exports to a real Zipkin whose time is not counted
//   context        an active AsyncLocalStorage and no span: the floor of a tracer that is built on it
//   control        a second shop without observers: its rise is the noise of the measurement
// The shops get their orders in turn. `rise` is the median over the rounds, each against its own `none`. Two equal shops
// differ for as long as they live, by what their compilers happened to do, so the rounds are spread over several lives.
import { readdirSync, readFileSync } from 'node:fs'
import { Agent, request } from 'node:http'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { parseArgs } from 'node:util'
import { statOf } from '../../build/shop/load/processor-usage.js'
import { startShop } from '../../build/shop/load/shop-process.js'
import { skus, users } from '../../build/shop/shared/catalog.js'
import { zipkinServer } from '../../dist/api/testing/engines.js'
import { check, root, sleep } from './lib.mjs'

const defaults = { only: 'traces', rounds: '10', lives: '5', orders: '1200', warm: '2000' }
const options = Object.entries(defaults).map(([name, value]) => [
  name,
  { type: 'string', default: value },
])
const { values } = parseArgs({ options: Object.fromEntries(options) })
const names = [...new Set(['none', ...values.only.split(',')])]
const zipkin = names.includes('opentelemetry') ? await zipkinServer() : undefined
const context = `import { AsyncLocalStorage } from 'node:async_hooks'
  if (process.env.HOLDFAST_INSTANCE) new AsyncLocalStorage().enterWith({})`
const environments = {
  control: { HOLDFAST_SHOP_OBSERVE: 'none' },
  opentelemetry: { HOLDFAST_SHOP_ZIPKIN: zipkin?.url },
  context: { NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(context)}` },
}
const customers = 50
const ordersPerTurn = 200
const settleMs = 300
const agent = new Agent({ keepAlive: true, timeout: 4_000 })
const samples = new Map(names.map((name) => [name, []]))
const shops = []
let keys = 0
process.on('exit', () => shops.map((shop) => shop.stop()))

/** Of an even number of rounds, the mean of the middle two. */
function median(numbers) {
  const sorted = numbers.toSorted((one, other) => one - other)
  return (sorted[(sorted.length - 1) >> 1] + sorted[sorted.length >> 1]) / 2
}

function post({ url }, path, body) {
  const headers = {
    'content-type': 'application/json',
    'idempotency-key': `key-${keys++}`,
    prefer: 'wait=30',
  }
  return new Promise((resolve, reject) => {
    request(new URL(path, url), { method: 'POST', headers, agent }, (response) =>
      resolve(json(response)),
    )
      .on('error', reject)
      .end(JSON.stringify(body))
  })
}

async function open(name, life) {
  const environment = { HOLDFAST_SHOP_OBSERVE: name, ...environments[name] }
  const dataFolder = join(root, `${name}-${life}`)
  const shop = { ...(await startShop({ dataFolder, port: 0, environment, log() {} })), name }
  shops.push(shop)
  const processes = await (await fetch(new URL('/api/processes', shop.url))).json()
  shop.pids = [shop.pid, ...processes.map(({ pid }) => pid)]
  if (name === 'metrics') shop.scraping = await keepScraping(join(dataFolder, 'metrics'))
}

async function closeAll() {
  for (const { scraping } of shops) clearInterval(scraping)
  await Promise.all(shops.splice(0).map((shop) => shop.stop()))
}

/** As Prometheus would. Without scrapes, nothing samples the event loop and the garbage collector. */
async function keepScraping(folder) {
  const addresses = readdirSync(folder).flatMap(
    (file) => JSON.parse(readFileSync(join(folder, file)))[0].targets,
  )
  const scrape = () =>
    Promise.all(addresses.map(async (at) => (await fetch(`http://${at}`)).text()))
  await scrape()
  return setInterval(() => scrape().catch(() => {}), 15_000).unref()
}

function usedMs({ name, pids }) {
  const stats = pids.map(statOf)
  check(
    stats.every(({ parent }) => parent !== 0),
    `a process of the shop "${name}" has ended`,
  )
  return stats.reduce((sum, stat) => sum + stat.usedMs, 0)
}

async function place(shop, orders) {
  let next = 0
  async function customer() {
    for (let index = next++; index < orders; index = next++) {
      const items = [{ sku: skus[(index * 7) % skus.length], quantity: 1 }]
      const response = await post(shop, '/api/orders', {
        userId: users[index % users.length],
        items,
      })
      check(response.status === 'confirmed', JSON.stringify(response))
    }
  }
  await Promise.all(Array.from({ length: customers }, customer))
}

/**
 * In short turns, so that a change of the machine's pace hits all alike. What a shop does between its turns counts, too:
 * the last steps of its orders, and its garbage. @returns ms per order, for each shop.
 */
async function round(orders) {
  const turns = Math.ceil(orders / ordersPerTurn)
  const before = shops.map(usedMs)
  for (let turn = 0; turn < turns; turn++) {
    for (const shop of turn % 2 === 0 ? shops : shops.toReversed()) await place(shop, ordersPerTurn)
  }
  await sleep(settleMs)
  const means = shops.map((shop, index) => (usedMs(shop) - before[index]) / turns / ordersPerTurn)
  console.error(shops.map(({ name }, index) => `${name} ${means[index].toFixed(2)} ms`).join(', '))
  return means
}

try {
  const [rounds, lives] = [Number(values.rounds), Number(values.lives)]
  for (let life = 0, done = 0; done < rounds; life++) {
    for (const name of life % 2 === 0 ? names : names.toReversed()) await open(name, life)
    await round(Number(values.warm))
    for (; done < Math.min(rounds, ((life + 1) * rounds) / lives); done++) {
      const means = await round(Number(values.orders))
      for (const [index, { name }] of shops.entries()) samples.get(name).push(means[index])
    }
    await closeAll()
  }
  for (const [name, own] of samples) {
    const rises = own.map((ms, round) => +(100 * (ms / samples.get('none')[round] - 1)).toFixed(1))
    const row = { subject: 'shop-observed', contestant: name, value: +median(own).toFixed(3) }
    const rise = `${median(rises).toFixed(1)} %`
    console.log(JSON.stringify({ ...row, unit: 'ms/order', rise, rises }))
  }
} finally {
  agent.destroy()
  await closeAll()
  await zipkin?.stop()
}
