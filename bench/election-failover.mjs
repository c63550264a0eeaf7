// Election failover: the time from the SIGKILL of a leader to the first step of its successor, on each engine, beside
// redis-semaphore's mutex where bench/peers is installed. The floor is a hand-over: the leader resigns, and nobody waits for `ttlMs`.
//
//   node bench/election-failover.mjs [--rounds 2] [--engines redis,etcd] [--svg FILE]
//
// A process leads 20 elections, each on a node of its own, begun at even steps: one kill meets 20 phases of renewal.
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { holdfast } from 'holdfast'
import { election } from 'holdfast/coordination'
import { sqlite } from 'holdfast/drivers/sqlite'
import { drivers } from '../tests/features/coordination/guarantees/drivers.mjs'

const ttlMs = 3_000
const elections = 20
const peer = 'redis-semaphore'
const peers = new URL('peers/node_modules/', import.meta.url)

/** Stands for one election. `elected` gives the time of its first step. */
async function candidate({ engine, urls }, name, otherwise) {
  if (engine === peer) {
    const fromPeers = createRequire(peers)
    const client = new (fromPeers('ioredis'))(urls[0])
    const mutex = new (fromPeers(peer).Mutex)(client, name, {
      lockTimeout: ttlMs,
      acquireTimeout: 60_000,
    })
    const stop = () => mutex.release().then(() => client.disconnect())
    return { elected: mutex.acquire().then(() => performance.now()), stop }
  }
  const leases = await drivers[engine](urls)
  const node = holdfast({ namespace: 'bench', leases, otherwise, observe: [] })
  const elected = new Promise((resolve) => {
    election(node, name, { ttlMs }).lead(async ({ signal }) => {
      resolve(performance.now())
      await once(signal, 'abort')
    })
  })
  await node.start()
  return { elected, stop: () => node.stop() }
}

/** Observers are not measured, so their registry is one file on all engines, opened once in a process. */
function sharedRegistry(folder) {
  const file = sqlite(join(folder, `registry-${process.pid}.db`))
  const opened = holdfast({ namespace: 'bench', otherwise: file }).port('registry')
  return { ...file, open: async () => ({ registry: await opened, close: async () => {} }) }
}

const namesOf = ({ round }) => Array.from({ length: elections }, (_, index) => `${round}-${index}`)

async function lead(settings) {
  process.on('disconnect', () => process.exit())
  const registry = sharedRegistry(settings.folder)
  const led = namesOf(settings).map(async (name, index) => {
    await sleep((index * ttlMs * 2) / 3 / elections)
    await (await candidate(settings, name, registry)).elected
  })
  await Promise.all(led)
  process.send('leading')
}

async function measure(settings, registry) {
  const leader = fork(new URL(import.meta.url), [JSON.stringify(settings)])
  await once(leader, 'message')
  const names = namesOf(settings)
  const next = await Promise.all(names.map((name) => candidate(settings, name, registry)))
  await sleep(500)
  leader.kill('SIGKILL')
  const killedAtMs = performance.now()
  const killed = await Promise.all(next.map(async ({ elected }) => (await elected) - killedAtMs))
  if (killed.some((ms) => ms < 0))
    throw new Error(`${settings.engine}: a leader fell before the kill`)
  const resigning = names.slice(0, 5).map(async (name, index) => {
    const last = await candidate(settings, name, registry)
    await sleep(200 + 50 * index)
    const resignedAtMs = performance.now()
    await next[index].stop()
    return (await last.elected.finally(last.stop)) - resignedAtMs
  })
  const resigned = await Promise.all(resigning)
  await Promise.all(next.slice(5).map((one) => one.stop()))
  return { killed, resigned }
}

const quantile = (times, share) =>
  Math.round(times.toSorted((one, other) => one - other)[Math.floor(share * (times.length - 1))])

/** A strip plot: one row for each engine, one dot for each change of leader. */
function picture(rows) {
  const seconds = Math.ceil(Math.max(ttlMs, ...rows.flatMap(({ killed }) => killed)) / 1_000)
  const x = (ms) => Math.round(150 + (ms / seconds / 1_000) * 520)
  const bottom = 72 + 34 * rows.length
  const text = (left, top, anchor, words) =>
    `<text x="${left}" y="${top}" text-anchor="${anchor}">${words}</text>`
  const dots = (times, top, color) =>
    `<g fill="${color}" fill-opacity=".55">${times.map((ms, at) => `<circle cx="${x(ms)}" cy="${top - 8 + ((at * 7) % 17)}" r="2.5"/>`).join('')}</g>`
  const grid = Array.from({ length: seconds + 1 }, (_, second) => {
    const [left, isTtl] = [x(second * 1_000), second * 1_000 === ttlMs]
    const label = text(left, bottom + 18, 'middle', `${second} s${isTtl ? ' = ttlMs' : ''}`)
    return `<path d="M${left} 68V${bottom}" stroke="${isTtl ? '#57606a' : '#e1e4e8'}"/>${label}`
  })
  const strips = rows.flatMap(({ engine, killed, resigned }, index) => {
    const top = 88 + 34 * index
    const median = text(764, top + 4, 'end', `${quantile(killed, 0.5)} ms`)
    return [
      text(134, top + 4, 'end', engine),
      dots(resigned, top, '#0969da'),
      dots(killed, top, '#bc4c00'),
      median,
    ]
  })
  return `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 780 ${bottom + 34}" font-family="sans-serif" font-size="13" fill="#24292f">
<title>Time without a leader, by engine</title><rect width="100%" height="100%" fill="#fff"/>
<text x="16" y="28" font-size="16" font-weight="bold">Time without a leader</text>
<text x="16" y="50">Each dot is one election, after the leader <tspan fill="#0969da">● resigned</tspan> or <tspan fill="#bc4c00">● was killed</tspan></text>
${[text(764, 50, 'end', 'median after a kill'), ...grid, ...strips].join('\n')}
</svg>
`
}

async function compare() {
  const { engines } = await import('../tests/features/coordination/guarantees/engines.mjs')
  const hasPeer = existsSync(new URL(peer, peers))
  const options = {
    rounds: { type: 'string', default: '2' },
    engines: {
      type: 'string',
      default: `sqlite,redis,postgres,cluster${hasPeer ? `,${peer}` : ''}`,
    },
    svg: { type: 'string' },
  }
  const { values } = parseArgs({ options })
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-bench-'))
  process.on('exit', () => rmSync(folder, { recursive: true, force: true }))
  const registry = sharedRegistry(folder)
  const rows = []
  for (const engine of values.engines.split(',')) {
    const { urls, stop } = await engines[engine === peer ? 'redis' : engine].start(folder)
    rows.push({ engine, urls, stop, killed: [], resigned: [] })
  }
  for (let round = 0; round < Number(values.rounds); round += 1) {
    for (const { engine, urls, killed, resigned } of rows) {
      const times = await measure({ engine, urls, folder, round }, registry)
      killed.push(...times.killed)
      resigned.push(...times.resigned)
    }
  }
  for (const { engine, killed, resigned, stop } of rows) {
    const [least, median, largest] = [0, 0.5, 1].map((share) => quantile(killed, share))
    console.log(
      `${engine.padEnd(18)} killed ${median} ms (${least} to ${largest}); resigned ${quantile(resigned, 0.5)} ms`,
    )
    await stop()
  }
  if (values.svg) writeFileSync(values.svg, picture(rows))
  process.exit()
}

await (process.send ? lead(JSON.parse(process.argv[2])) : compare())
