// Useful work against load: the calls that succeed within their timeout, as a share of the server's capacity.
//
//   npm run build && node bench/overload/run.mjs [--runs 3] [--only REGEXP] [--loads 2,10]
//
// Calls arrive at a steady rate and do not wait for replies. Each load has a new server. It gets half its capacity for a second, and then
// the load at once. The successes of the last seconds count. A run takes under three minutes. Three whole runs write their medians
// to docs/benchmarks.md, as a table and a chart.
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { loadavg, tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { writePage } from '../headline/page.mjs'
import { median } from '../headline/table.mjs'
import { chart } from './chart.mjs'
import { capacity, contestants, timeoutMs } from './contestants.mjs'

const settleMs = 9_000
const countMs = 3_000
const text = { type: 'string', default: '' }
const { values } = parseArgs({
  options: { runs: text, only: text, loads: text, role: text, row: text, folder: text },
})
const runs = Number(values.runs || 1)
const loads = (values.loads || '0.5,1,2,5,10').split(',').map(Number)

async function arrive(perSecond, forMs, call) {
  let calls = 0
  for (const beganMs = performance.now(); performance.now() - beganMs < forMs; await sleep(4)) {
    for (; calls < ((performance.now() - beganMs) * perSecond) / 1_000; calls++) call()
  }
}

async function measure(send, load) {
  let successes = 0
  async function call() {
    const sentMs = performance.now()
    try {
      await send()
      if (performance.now() - sentMs <= timeoutMs) successes += 1
    } catch {
      // A call that was refused or timed out is no useful work.
    }
  }
  await arrive(capacity / 2, 1_000, call)
  await arrive(load * capacity, settleMs, call)
  const [before, beganMs] = [successes, performance.now()]
  await arrive(load * capacity, countMs, call)
  return ((successes - before) * 1_000) / (performance.now() - beganMs) / capacity
}

function start(role, row, folder) {
  return fork(new URL(import.meta.url), ['--role', role, '--row', row, '--folder', folder])
}

async function ask(child, message) {
  child.send(message)
  const [answer] = await Promise.race([once(child, 'message'), once(child, 'exit')])
  if (!Array.isArray(answer)) throw new Error('a process of the benchmark has ended')
  return answer
}

/** The loads of a group run side by side. It has its own processes, so that no backlog outlives it. */
async function runGroup(row, group, folder, redisUrl) {
  const [server, caller] = [start('server', row, folder), start('caller', row, folder)]
  try {
    await Promise.all([once(server, 'message'), once(caller, 'message')])
    const addresses = await ask(server, group)
    return await ask(caller, { group, addresses, redisUrl })
  } finally {
    for (const child of [server, caller]) child.kill('SIGKILL')
  }
}

const lineOf = (row, shares) =>
  `| ${row} | ${shares.map((share) => `${Math.round(100 * share)} %`).join(' | ')} |`

/** @returns for each row, the useful work at each load. */
async function runOnce() {
  const { redisServer } = await import('holdfast/testing/engines')
  const redis = await redisServer()
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-overload-'))
  const shares = {}
  try {
    for (const [row, { runsApart }] of Object.entries(contestants)) {
      if (!new RegExp(values.only).test(row)) continue
      const groups = runsApart ? loads.map((load) => [load]) : [loads]
      const running = groups.map((group) => runGroup(row, group, folder, redis.url))
      shares[row] = (await Promise.all(running)).flat()
      console.error(lineOf(row, shares[row]))
    }
  } finally {
    await redis.stop()
    rmSync(folder, { recursive: true, force: true })
  }
  return shares
}

async function compare() {
  const results = []
  while (results.length < runs) results.push(await runOnce())
  const mediansOf = (row) => loads.map((_, at) => median(results.map((run) => run[row][at])))
  const shares = Object.fromEntries(Object.keys(results[0]).map((row) => [row, mediansOf(row)]))
  const table = [
    `| calls | ${loads.map((load) => `${load} ×`).join(' | ')} |`,
    `| --- |${' --: |'.repeat(loads.length)}`,
    ...Object.keys(shares).map((row) => lineOf(row, shares[row])),
  ].join('\n')
  console.log(`\n${table}\n\nload average: ${loadavg()[0].toFixed(1)}`)
  if (runs < 3 || values.only !== '' || values.loads !== '') return
  writePage('overload', `${table}\n\nMedians of ${runs} runs on Node ${process.versions.node}.`)
  writeFileSync(new URL('../../docs/images/overload.svg', import.meta.url), chart(shares, loads))
}

const { serve, connect } = contestants[values.row] ?? {}
const roles = {
  server: (group) => Promise.all(group.map(() => serve(values.folder))),
  caller({ group, addresses, redisUrl }) {
    return Promise.all(
      group.map(async (load, index) =>
        measure(connect(addresses[index], values.folder, redisUrl), load),
      ),
    )
  },
}

if (values.role === '') await compare()
else {
  process.on('disconnect', () => process.exit())
  process.on('message', async (message) => process.send(await roles[values.role](message)))
  process.send('ready')
}
