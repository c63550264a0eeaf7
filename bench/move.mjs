// How long does `holdfast move` take, and does its memory stay flat? It fills the first store with waiting jobs, and moves them from
// each store to the next. The time includes the comparison of both sides.
//
//   node bench/move.mjs [--jobs 1000000] [--engines sqlite,postgres,redis,mariadb,sqlite]
//
// `peakMB` is the peak resident memory of the command's process: compare two sizes.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { holdfast } from 'holdfast'
import { job } from 'holdfast/jobs'
import * as kit from 'holdfast/testing/engines'

const { values } = parseArgs({
  options: {
    jobs: { type: 'string', default: '1000000' },
    engines: { type: 'string', default: 'sqlite,postgres,redis,mariadb,sqlite' },
  },
})
const count = Number(values.jobs)
const cli = fileURLToPath(new URL('../dist/tools/cli/main.js', import.meta.url))
const reportPeak = `data:text/javascript,process.on('exit', () => console.log('peak', process.resourceUsage().maxRSS))`
const folder = mkdtempSync(join(tmpdir(), 'holdfast-move-'))
const servers = []

async function newStore(engine, index) {
  if (engine === 'sqlite') return { engine, address: join(folder, `${index}.db`) }
  servers.push(await Reflect.get(kit, `${engine}Server`)())
  return { engine, address: servers.at(-1).url }
}

async function withJobs({ engine, address }, work) {
  const driver = (await import(`holdfast/drivers/${engine}`))[engine](address)
  const node = holdfast({ namespace: 'shop', otherwise: driver })
  return work(job(node, 'mail')).finally(() => node.stop())
}

async function move(from, to) {
  const words = ['move', '--from', from.address, '--to', to.address, '--namespace', 'shop']
  const began = performance.now()
  const child = spawn(process.execPath, ['--import', reportPeak, cli, ...words])
  let output = ''
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (text) => (output += text))
  const [code] = await once(child, 'close')
  const seconds = (performance.now() - began) / 1_000
  if (code !== 0) throw new Error(output)
  const { waiting } = await withJobs(to, (mail) => mail.stats())
  if (waiting !== count) throw new Error(`${waiting} of ${count} jobs have arrived`)
  const peakMB = Math.round(Number(/^peak (\d+)/m.exec(output)[1]) / 1_024)
  const perSecond = Math.round(count / seconds)
  return {
    from: from.engine,
    to: to.engine,
    jobs: count,
    seconds: Number(seconds.toFixed(1)),
    perSecond,
    peakMB,
  }
}

try {
  const [first, ...later] = values.engines.split(',')
  let from = await newStore(first, 0)
  await withJobs(from, async (mail) => {
    for (let at = 0; at < count; at += 1_000) {
      const begin = (_, one) =>
        mail.begin({ to: `customer-${at + one}@example.com`, template: 'welcome' })
      await Promise.all(Array.from({ length: Math.min(1_000, count - at) }, begin))
    }
  })
  for (const [index, engine] of later.entries()) {
    const to = await newStore(engine, index + 1)
    console.log(JSON.stringify(await move(from, to)))
    from = to
  }
} finally {
  await Promise.all(servers.map((server) => server.stop()))
  rmSync(folder, { recursive: true })
}
