/**
 * What each stable feature costs beside the bare engine, in processor time of client and server for one key. Linux only.
 *
 *   npm run build && node bench/corners/run.mjs [--engines SQLite,Postgres,MySQL,Redis] [--only REGEXP] [--callers 1,32]
 *     [--bytes 100,100000] [--ms 300] [--rounds 3] [--warm 1500] [--build FOLDER]
 *
 * The two take turns in slices of `--ms`, after a warm-up of `--warm` ms each. A row has the medians. `--engines` also knows MariaDB.
 */
import { resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { importEntry } from '../../tests/golden/entry-point.mjs'
import { median } from '../queue/workloads.mjs'
import { engines, readMeters } from './engines.mjs'
import { bareSteps, workloads } from './workloads.mjs'

const text = (value) => ({ type: 'string', default: value })
const flags = parseArgs({
  options: {
    engines: text('SQLite,Postgres,MySQL,Redis'),
    only: text(''),
    callers: text('1,32'),
    bytes: text('100,100000'),
    ms: text('300'),
    rounds: text('3'),
    warm: text('1500'),
    build: text(resolve(import.meta.dirname, '../..')),
  },
}).values
const numbers = (list) => list.split(',').map(Number)
const load = (path) => importEntry(resolve(flags.build), path)
const entryPoints = ',coordination,data,hono,jobs,messaging,resilience,transactions'.split(',')
const api = Object.assign({}, ...(await Promise.all(entryPoints.map(load))))

/** An order whose JSON has about `bytes` bytes. */
function orderOf(bytes) {
  const line = (_, n) => ({ sku: `sku-${n}`, count: n % 7, price: { cents: n, currency: 'EUR' } })
  return { customer: 'ann', lines: Array.from({ length: Math.ceil(bytes / 70) }, line) }
}

let lastKey = 0
async function runSlice(call, callers, keysPerCall, durationMs) {
  const before = readMeters()
  const firstKey = lastKey
  const endMs = performance.now() + Number(durationMs)
  async function caller() {
    do await call(Array.from({ length: keysPerCall }, () => `key-${++lastKey}`))
    while (performance.now() < endMs)
  }
  await Promise.all(Array.from({ length: callers }, caller))
  const after = readMeters()
  const each = (meter) => (after[meter] - before[meter]) / (lastKey - firstKey)
  return { clientUs: each('clientUs'), serverUs: each('serverUs'), trips: each('roundTrips') }
}

async function measure(engine, { open, bare, keys = 1 }, callers, value) {
  const node = api.holdfast({ namespace: `n${lastKey}`, otherwise: engine.driver(), observe: [] })
  const call = open({ node, api, value, transact: engine.transact })
  await node.start()
  const steps = await bareSteps(engine, value)
  const contestants = [
    (list) => call(keys === 1 ? list[0] : list),
    async (list) => {
      for (const step of bare.split(' ')) await steps[step](list)
    },
  ]
  const slices = [[], []]
  for (const one of contestants) await runSlice(one, callers, keys, flags.warm)
  for (let round = 0; round < Number(flags.rounds); round += 1)
    for (const [index, one] of contestants.entries())
      slices[index].push(await runSlice(one, callers, keys, flags.ms))
  await node.stop()
  return slices.map((all) => (meter) => median(all.map((slice) => slice[meter])))
}

function* cases(engineName) {
  for (const [name, workload] of Object.entries(workloads)) {
    if (!new RegExp(flags.only).test(name)) continue
    if (workload.notOn?.includes(engineName)) continue
    for (const callers of numbers(flags.callers))
      for (const bytes of numbers(flags.bytes)) {
        const isLarge = bytes > 1_000
        if ((isLarge && !workload.hasValue) || (workload.keys && callers > 1)) continue
        yield { name, workload, callers, bytes }
      }
  }
}

const print = (label, cells) =>
  console.log(label.padEnd(32) + cells.map((cell) => String(cell).padStart(11)).join(''))
const round = (value) => Number(value.toPrecision(3))
print('', ['callers', 'bytes', 'client, µs', 'server, µs', 'trips', 'bare, µs', 'ratio'])
for (const engineName of flags.engines.split(',')) {
  const engine = await engines[engineName](load)
  for (const { name, workload, callers, bytes } of cases(engineName)) {
    const [ours, bare] = await measure(engine, workload, callers, orderOf(bytes))
    const totalUs = (of) => of('clientUs') + of('serverUs')
    const figures = [ours('clientUs'), ours('serverUs'), ours('trips'), totalUs(bare)]
    const ratio = totalUs(ours) / totalUs(bare)
    print(`${name}, ${engineName}`, [callers, bytes, ...[...figures, ratio].map(round)])
  }
  await engine.stop()
}
