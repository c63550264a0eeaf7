/**
 * The pure Kademlia machine at sizes that no test has. All figures are counts, and the same on every machine.
 *
 *   node bench/hash-table/run.mjs hops             among 100, 1,000 and 10,000 members; draws chart.svg
 *   node bench/hash-table/run.mjs churn            reads while members die and others join
 *   node bench/hash-table/run.mjs runs [1000000]  random runs; each finding is printed with its seed
 */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { loadScenario } from '../load-scenario.mjs'
import { chart } from './chart.mjs'

const scenario = (name) => loadScenario(`hash-table/${name}`)
const mean = (items, of) =>
  +(items.reduce((total, item) => total + of(item), 0) / items.length).toFixed(3)
const keys = Array.from({ length: 1_000 }, (_, index) => `key-${index}`)

async function hops() {
  const { Overlay } = await scenario('overlay')
  const rows = [100, 1_000, 10_000].map((members) => {
    const overlay = new Overlay(1, { copies: 3 })
    overlay.grow(members)
    const reads = keys.map((key) => ({
      key,
      ...overlay.get(`m${overlay.draws.below(members)}`, key),
    }))
    const row = {
      members,
      hops: mean(reads, (read) => read.hops),
      hopsMax: Math.max(...reads.map((read) => read.hops)),
      requests: mean(reads, (read) => read.requests),
      contacts: mean([...overlay.members.values()], (machine) => machine.counts().contacts),
      exactShare: mean(
        reads,
        ({ key, closest }) => `${closest.slice(0, 3)}` === `${overlay.closest(key, 3)}`,
      ),
    }
    console.log(JSON.stringify(row))
    return row
  })
  writeFileSync(join(import.meta.dirname, 'chart.svg'), chart(rows))
}

/** For ten minutes, members of 100 are killed and replaced. As from the registry, they get the list every ten seconds. */
async function churn() {
  const { Overlay } = await scenario('overlay')
  for (const halfLifeS of [3_600, 600, 120, 30]) {
    const overlay = new Overlay(1, { copies: 3 })
    const names = () => [...overlay.members.keys()]
    const anybody = () => overlay.draws.pick(names())
    const written = keys.slice(0, 300)
    let kills = 0
    overlay.grow(100)
    for (const key of written) overlay.set(anybody(), key, key)
    for (let second = 0; second < 600; second++) {
      const listed = names()
      for (const name of listed) {
        if (second % 10 === 0) overlay.run(name, (machine) => machine.join(overlay.nowMs, listed))
        if (!overlay.draws.happens(Math.LN2 / halfLifeS)) continue
        overlay.members.delete(name)
        overlay.add(`n${++kills}`, listed)
      }
      overlay.pass(1_000)
    }
    const foundShare = mean(written, (key) => overlay.get(anybody(), key).value === key)
    console.log(JSON.stringify({ halfLifeS, kills, foundShare }))
  }
}

async function runs(count = 1_000_000) {
  const { runKademlia } = await scenario('random-runs')
  const happened = {}
  for (let seed = 1, broken = 0; seed <= count; seed++) {
    try {
      for (const change of runKademlia(seed)) happened[change] = (happened[change] ?? 0) + 1
    } catch (error) {
      console.log(`seed ${seed}: ${error.message}`)
      broken += 1
      process.exitCode = 1
    }
    if (seed % 100_000 > 0 && seed < count) continue
    console.log(
      JSON.stringify({
        runs: seed,
        broken,
        ...happened,
        cpuS: Math.round(process.cpuUsage().user / 1e6),
      }),
    )
  }
}

const [command = 'hops', count] = process.argv.slice(2)
await { hops, churn, runs }[command](count)
