/**
 * A soak test (Linux): the whole shop runs under steady load and kills. The invariants must hold at every sample, and
 * memory, handles and files must stay flat. Each service runs twice. Any process is killed at first, and later only the
 * second of each service, so that a leak has time to show in the first.
 *
 *   npm run shop:soak -- [--servers] [--minutes 5] [--rate 40] [--kill-every-s 10] [--seed 1] [--out build/soak.svg]
 *
 * With `--servers` leases, registry and queues are in Redis and all else is in Postgres; both are started for it.
 */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as wait } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { customers } from '../load/customers.ts'
import { giftGivers } from '../load/gift-givers.ts'
import { chance } from '../load/seeded-random.ts'
import { shopClient } from '../load/shop-client.ts'
import { startShop } from '../load/shop-process.ts'
import { prepare, processes, say, verdict } from '../load/verdict.ts'
import { plan } from '../plan.ts'
import { retainMinMs } from '../shared/retention.ts'
import { drawing, trendOf } from './curves.ts'
import { footprint, heapSlackMb } from './footprint.ts'
import { startServers } from './servers.ts'
import { staff } from './staff.ts'

const { values } = parseArgs({
  options: {
    servers: { type: 'boolean', default: false },
    minutes: { type: 'string', default: '5' },
    rate: { type: 'string', default: '40' },
    'kill-every-s': { type: 'string', default: '10' },
    seed: { type: 'string', default: '1' },
    out: { type: 'string', default: 'build/soak.svg' },
  },
})

function atLeast(least: number, flag: keyof typeof values): number {
  if (Number(values[flag]) >= least) return Number(values[flag])
  say(`--${flag} is "${values[flag]}"; expected a number from ${least}`)
  return process.exit(2)
}

const [minutes, rate, seed] = [atLeast(4, 'minutes'), atLeast(10, 'rate'), atLeast(0, 'seed')]
const killEveryMs = atLeast(1, 'kill-every-s') * 1_000
/** Until then the retention fills, and so do caches and compiled code. */
const warmUpMinutes = Math.max(2.5, minutes / 3)
writeFileSync(values.out, '')

const folder = mkdtempSync(join(tmpdir(), 'holdfast-soak-'))
const [dataFolder, probeFolder] = [`${folder}/data`, `${folder}/probes`]
mkdirSync(probeFolder)
say(`seed ${seed}; data in ${dataFolder}, which stays if there are problems`)
const problems = new Set<string>()
function complain(problem: string): void {
  if (!problems.has(problem)) say(`PROBLEM ${problem}`)
  problems.add(problem)
}

const servers = values.servers ? await startServers() : undefined
const shop = await startShop({
  flags: servers?.flags ?? [],
  dataFolder,
  port: 0,
  instances: plan.services.map(({ name }) => `${name}=2`).join(),
  environment: {
    SHOP_RETAIN_MS: String(retainMinMs),
    SHOP_PROBES: probeFolder,
    NODE_OPTIONS: `--expose-gc --import ${new URL('probe.js', import.meta.url)}`,
  },
  log(text) {
    for (const line of text.match(/.*(\(node:\d+\).*Warning|died \((?!SIGKILL|exit 0)).*/g) ?? [])
      complain(line)
  },
})
process.once('exit', () => void shop.stop())
process.once('SIGTERM', () => process.exit(1))
const client = shopClient(shop.url)
await prepare(client)
say(`watch it at ${shop.url}`)

const startedAtMs = performance.now()
const minute = (): number => (performance.now() - startedAtMs) / 60_000
const over = AbortSignal.timeout(Math.round(minutes * 60_000))
const crowd = customers(client, { rate, seed, run: 'soak', underWayMin: 0 })
const finishGifts = giftGivers(client, seed)
const { measures: own, sample } = footprint(dataFolder, probeFolder)
const measures = [...own, ...(servers?.measures ?? [])]
let kills = 0

async function kill(): Promise<void> {
  const draw = chance(seed)
  while (await wait(killEveryMs, true, { signal: over }).catch(() => false)) {
    const number = minute() < warmUpMinutes / 2 ? draw.pick([1, 2]) : 2
    const path = `/api/processes/${draw.pick(plan.services).name}-${number}/kill`
    if (await client.post(path, { signal: 'SIGKILL' }, performance.now() + 2_000)) kills += 1
  }
}

async function watch(): Promise<void> {
  const pids = new Map<string, number | null>([['supervisor', shop.pid]])
  for (let round = 1; !over.aborted; round++) {
    const [since, before] = [minute(), crowd.placed.length]
    await wait(5_000)
    const report = await client.invariants(performance.now() + 60_000)
    if (report === undefined) complain('the invariants did not answer')
    for (const { name, ok, detail } of report?.checks ?? [])
      if (!ok) complain(`invariant ${name}: ${detail}`)
    for (const { instance, pid } of await processes(client)) {
      if (!instance.endsWith('-1')) continue
      if (since > warmUpMinutes && pids.get(instance) !== pid) complain(`${instance} has restarted`)
      pids.set(instance, pid)
    }
    const recent = crowd.placed.slice(before)
    const timesMs = recent.flatMap(({ tookMs }) => tookMs ?? [])
    sample(minute(), pids, { rate: recent.length / (minute() - since) / 60, timesMs })
    await servers?.sample(minute())
    if (round % 4 === 0) sayProgress()
    if (round % 12 === 0)
      writeFileSync(values.out, drawing(measures, minutes, warmUpMinutes, 'Still running.'))
  }
}

function sayProgress(): void {
  const [heap, resident, handles, files, data] = own.map(({ curves }) =>
    [...curves.values()].reduce((sum, points) => sum + (points.at(-1)?.[1] ?? 0), 0).toFixed(0),
  )
  say(
    `${minute().toFixed(1)}/${minutes} min: ${crowd.placed.length} orders, ${kills} kills, ${problems.size} problems; ` +
      `heap ${heap} MB, resident ${resident} MB, ${handles} handles, ${files} files, data ${data} MB`,
  )
}

const [office] = await Promise.all([staff(client, over), kill(), watch()])
await crowd.finish(performance.now() + 90_000)
for (const problem of [
  ...office.problems,
  ...(await finishGifts()),
  ...(await verdict(client, crowd)),
])
  complain(problem)
for (const { title, slack, curves } of measures) {
  if (slack === undefined) continue
  const trends = [...curves].map(([name, points]) => ({
    name,
    ...trendOf(points, warmUpMinutes, slack),
  }))
  say(`${title}: ${trends.map(({ name, text }) => `${name} ${text}`).join(', ')}`)
  if (trends.length === 0) complain(`${title}: nothing was measured`)
  for (const { name, isFlat, text } of trends)
    if (!isFlat) complain(`not flat: ${title}: ${name} ${text}`)
}
// The middles of the two thirds that are compared lie two thirds of the judged time apart.
const ordersBetween = (crowd.placed.length * (1 - warmUpMinutes / minutes) * 2) / 3
say(
  `A leak of under ${Math.ceil((heapSlackMb * 1e6) / ordersBetween)} bytes an order would pass as flat.`,
)
const code = await shop.stop()
if (code !== 0) complain(`the shop ended with ${code}`)
await servers?.stop()
const caption = `${minutes} minutes, ${crowd.placed.length} orders, ${office.done}, ${kills} kills: ${problems.size} problems.`
writeFileSync(values.out, drawing(measures, minutes, warmUpMinutes, caption))
say(`${caption} The curves are in ${values.out}`)
if (problems.size === 0) rmSync(folder, { recursive: true, force: true })
process.exitCode = problems.size === 0 ? 0 : 1
