// What does upstream.fetch cost beside the global fetch, and what does it do for the tail when one server of three is slow?
//
//   node bench/upstream.mjs [seconds for each round, default 5]
//
// Servers are node:http in their own processes, and the slow one waits 200 ms. 64 calls are in flight. Medians of three
// alternating rounds; one JSON line per contestant.
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { record } from './headline/results.mjs'

const median = (values) => values.toSorted((a, b) => a - b)[values.length >> 1]

function serve(delayMs) {
  const server = createServer((_, response) => {
    const answer = () => response.end('{"id":7,"name":"Ada"}')
    if (delayMs === 0) answer()
    else setTimeout(answer, delayMs)
  })
  server.keepAliveTimeout = 600_000
  server.listen(0, '127.0.0.1', () => process.send(`127.0.0.1:${server.address().port}`))
  process.on('disconnect', () => process.exit())
}

async function measure(send, seconds) {
  const times = []
  const [beganMs, cpuBefore] = [performance.now(), process.cpuUsage()]
  async function caller() {
    while (performance.now() - beganMs < seconds * 1_000) {
      const sentMs = performance.now()
      await (await send('/users/7')).json()
      times.push(performance.now() - sentMs)
    }
  }
  await Promise.all(Array.from({ length: 64 }, caller))
  const { user, system } = process.cpuUsage(cpuBefore)
  return {
    callsPerSecond: (times.length * 1_000) / (performance.now() - beganMs),
    cpuMicrosPerCall: (user + system) / times.length,
    p99Ms: times.sort((a, b) => a - b)[Math.floor(times.length * 0.99)],
  }
}

async function compare(seconds) {
  const { holdfast } = await import('holdfast')
  const { upstream } = await import('holdfast/services')
  const servers = ['0', '0', '200'].map((delayMs) =>
    fork(new URL(import.meta.url), ['serve', delayMs]),
  )
  const addresses = await Promise.all(
    servers.map(async (child) => (await once(child, 'message'))[0]),
  )
  const node = holdfast({ namespace: 'bench' })
  const balanced = (name, endpoints) => upstream(node, name, { endpoints, timeoutMs: 30_000 }).fetch
  let turn = 0
  const contestants = Object.entries({
    'one address, global fetch': (path) => fetch(`http://${addresses[0]}${path}`),
    'one address, upstream': balanced('one', addresses.slice(0, 1)),
    'one slow of three, round robin': (path) => fetch(`http://${addresses[turn++ % 3]}${path}`),
    'one slow of three, upstream': balanced('three', addresses),
  }).map(([name, send]) => ({ name, send, rounds: [] }))
  for (const { send } of contestants.slice(0, 2)) await measure(send, seconds / 2)
  for (let round = 0; round < 3; round++) {
    for (const { send, rounds } of contestants) rounds.push(await measure(send, seconds))
  }
  for (const { name, rounds } of contestants) {
    const medians = Object.keys(rounds[0]).map((key) => [
      key,
      Math.round(median(rounds.map((one) => one[key]))),
    ])
    const [servers, contestant] = name.split(', ')
    for (const [key, value] of medians)
      record({ metric: `${servers}: ${key}`, contestant, value, unit: key === 'p99Ms' && 'ms' })
    console.log(JSON.stringify({ name, ...Object.fromEntries(medians) }))
  }
  await node.stop()
  for (const child of servers) child.disconnect()
}

if (process.argv[2] === 'serve') serve(Number(process.argv[3]))
else await compare(Number(process.argv[2] ?? 5))
