// Revenue per minute and shop, replayed from a topic on SQLite: 16 partitions, 100 shops, 1,000 events a second of event
// time, up to 5 s out of order. Each sample is a process of its own, and all must give the same results.
// RxJS and the floor read the same pages, but keep all windows in memory until the end, drop no repeats and store nothing.
// All three are bound by the reading of pages: in a profile, the main thread waits for SQLite's thread half of the time.
//
//   node bench/peers/windows.mjs [--events 300000]
//   node bench/peers/windows.mjs --events 10000000 --rounds 1 --only holdfast
import { execFileSync } from 'node:child_process'
import path from 'node:path'
import { parseArgs } from 'node:util'
import { holdfast } from 'holdfast'
import { aggregation, sum, tumbling } from 'holdfast/compute'
import { sqlite } from 'holdfast/drivers/sqlite'
import { topic } from 'holdfast/messaging'
import { bench, check, now, root, until, version } from './lib.mjs'

const text = { type: 'string' }
const { values } = parseArgs({ options: { events: text, file: text, sample: text }, strict: false })
const events = Number(values.events ?? 300_000)
const file = values.file ?? path.join(root, 'windows.db')
const node = holdfast({ namespace: 'bench', otherwise: sqlite(file) })
const logs = await node.port('logs')

const saleOf = (index) => ({
  at: 5_000 + index - ((index * 7_919) % 5_000),
  shop: `shop-${index % 100}`,
  cents: index % 997,
})
const windowOf = ({ shop, at }) => `${at - (at % 60_000)}/${shop}`
function addTo(sums, sale) {
  const window = windowOf(sale)
  sums.set(window, (sums.get(window) ?? 0) + sale.cents)
}

async function* pagesOf(log) {
  const positions = Array(16).fill('oldest')
  for (let isDone = false; !isDone;) {
    const pages = await Promise.all(
      positions.map((after, index) => logs.read(log, index, after, { limit: 1_000 })),
    )
    isDone = pages.every(({ entries }) => entries.length === 0)
    for (const [index, { entries, next }] of pages.entries()) {
      positions[index] = next
      yield entries
    }
  }
}

const rx = values.sample === 'rxjs' && (await import('rxjs'))
const replays = {
  async holdfast(windows) {
    const name = `revenue-${process.pid}`
    aggregation(node, name, {
      from: topic(node, 'sales'),
      at: ({ at }) => at,
      key: ({ shop }) => shop,
      value: ({ cents }) => cents,
      summary: sum(),
      window: tumbling({ sizeMs: 60_000 }),
      lateMaxMs: 5_000,
      quietMs: Infinity,
    })
    await node.start()
    await until(
      async () => (await node.publications.read())[`aggregations/${name}`]?.results >= windows,
      3_600_000,
    )
    const sums = new Map()
    await until(async () => {
      for await (const page of pagesOf(name))
        for (const { id, body } of page) sums.set(id, JSON.parse(body).value)
      return sums.size >= windows
    })
    return sums
  },
  async rxjs() {
    const totalOf = (group) =>
      group.pipe(
        rx.reduce((total, { cents }) => total + cents, 0),
        rx.map((total) => [group.key, total]),
      )
    const sales = rx.from(pagesOf('sales')).pipe(
      rx.mergeAll(),
      rx.map(({ body }) => JSON.parse(body)),
    )
    return new Map(
      await rx.lastValueFrom(sales.pipe(rx.groupBy(windowOf), rx.mergeMap(totalOf), rx.toArray())),
    )
  },
  async 'read-and-add'() {
    const sums = new Map()
    for await (const page of pagesOf('sales'))
      for (const { body } of page) addTo(sums, JSON.parse(body))
    return sums
  },
}

async function sample() {
  const expected = new Map()
  for (let index = 0; index < events; index++) addTo(expected, saleOf(index))
  const [startMs, before] = [now(), process.cpuUsage()]
  const sums = await replays[values.sample](expected.size)
  const value = (events / (now() - startMs)) * 1_000
  const { user, system } = process.cpuUsage(before)
  for (const [window, total] of expected) check(sums.get(window) === total, `the sum of ${window}`)
  const peakRssMb = process.resourceUsage().maxRSS / 1_024
  console.log(
    JSON.stringify({
      value,
      cpuUsPerEvent: (user + system) / events,
      peakRssMb,
      windows: expected.size,
    }),
  )
}

async function fill() {
  await logs.declare('sales', {})
  const append = (index) =>
    logs.append('sales', { id: `sale-${index}`, body: JSON.stringify(saleOf(index)) })
  for (let start = 0; start < events; start += 5_000) {
    if (start % 1_000_000 === 0) console.error(`${start} of ${events} events are written`)
    await Promise.all(
      Array.from({ length: Math.min(5_000, events - start) }, (_, index) => append(start + index)),
    )
  }
  await append(events + 1_000_000) // closes the last windows
}

const inChild = (name) =>
  execFileSync(
    process.execPath,
    [
      ...process.execArgv,
      import.meta.filename,
      `--sample=${name}`,
      `--file=${file}`,
      `--events=${events}`,
    ],
    { stdio: ['ignore', 'pipe', 'inherit'] },
  )

if (values.sample) await (values.sample === 'fill' ? fill() : sample())
else {
  inChild('fill')
  await bench({
    subject: 'windows',
    contestants: [
      { name: 'holdfast', version: version('holdfast') },
      { name: 'rxjs', version: version('rxjs') },
      { name: 'read-and-add', floor: true },
    ].map((contestant) => ({ ...contestant, open: () => contestant })),
    measures: [
      {
        metric: 'replay',
        unit: 'events per second',
        warmMs: 0,
        run: ({ name }) => JSON.parse(inChild(name)),
      },
    ],
  })
}
await node.stop()
