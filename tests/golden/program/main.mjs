/**
 * `node main.mjs write|read REQUEST` stores one of each kind of thing and exits with work in flight, or reads all of it
 * back. It uses only the public API, so any release since 0.2 can run it, given its number as `release`.
 * The file REQUEST and the output are JSON.
 */
import { readFileSync } from 'node:fs'
import { inspect } from 'node:util'
import { holdfast } from 'holdfast'
import { nodeRuntime } from 'holdfast/runtime/nodejs'
import { openStoppedCopy } from './crash-site.mjs'
import { openEngine } from './engines.mjs'
import { isAtLeast, kindsOf } from './kinds.mjs'

const [mode, file] = process.argv.slice(2)
const request = readFileSync(file, 'utf8')
const { engine, address, options, webhookPort, only } = JSON.parse(request)
const { release, facts: written, writtenAtMs, areLeasesHeld, stoppedClock } = JSON.parse(request)

// The reader's clock starts a minute after the writer stopped, so old dumps do not age.
const offsetMs = writtenAtMs === undefined ? 0 : Math.min(0, writtenAtMs + 60_000 - Date.now())
function newRuntime(settings) {
  const real = nodeRuntime(settings)
  return { ...real, clock: { ...real.clock, wallMs: () => real.clock.wallMs() + offsetMs } }
}
const runtime = newRuntime()

// The copy is made before the store is opened, which ends the writer's leases.
const newStoppedNode = stoppedClock && (await openStoppedCopy(engine, address, stoppedClock))
const reopen = () => openEngine(engine, address, { runtime, options })
const { drivers, ports, own } = await reopen()
const complain = (name, fields) => process.stderr.write(`${name} ${inspect(fields)}\n`)
const nodes = []
function newNode(more) {
  const observe = [{ event: (name, fields) => fields?.error && complain(name, fields) }]
  nodes.push(holdfast({ namespace: 'shop', runtime, observe, ...drivers, ...more }))
  return nodes.at(-1)
}
const node = newNode()
const { url, folder } = address
const context = {
  mode,
  engine,
  url,
  folder,
  node,
  newNode,
  newRuntime,
  drivers,
  reopen,
  own,
  webhookPort,
  areLeasesHeld,
  newStoppedNode,
}

const kinds = Object.entries(await kindsOf(release)).filter(([name, { needs, not, lastWriter }]) =>
  mode === 'read'
    ? name in written
    : needs.every((port) => ports.includes(port)) &&
      !not?.includes(engine) &&
      (lastWriter === undefined || (release !== undefined && isAtLeast(lastWriter, release))) &&
      (only?.includes(name) ?? true),
)
// Some kinds leave a transaction open, which holds back the topics of Postgres. A writer that consumes one goes before them.
const isFirst = (kind) => kind.isReadFirst || (mode === 'write' && kind.isWrittenFirst)
const rank = ([, kind]) => (isFirst(kind) ? -1 : Number(kind.isWrittenLast ?? false))
kinds.sort((a, b) => rank(a) - rank(b))
const defined = []
const groups = [nodes.splice(0)]
for (const [name, kind] of kinds) {
  defined.push([name, await kind.define(context, written?.[name])])
  groups.push(nodes.splice(0))
}
// All at once, the nodes would wait too long for the connections of their one pool. A reader starts several kinds at a time,
// because work in flight that one resolves can hold up the start of another.
const unstarted = groups.values()
async function startInTurn() {
  for (const group of unstarted) await Promise.all(group.map((one) => one.start()))
}
await Promise.all(Array.from({ length: mode === 'write' ? 1 : 8 }, startInTurn))

const results = {}
for (const [name, kind] of defined) {
  const timer = setTimeout(() => {
    throw new Error(`"${name}" did not finish; so far: ${inspect(results)}`)
  }, 100_000)
  results[name] = (await kind[mode]()) ?? {}
  clearTimeout(timer)
}
// No graceful shutdown: what is in flight stays in flight.
const output = JSON.stringify(results, (_, value) =>
  typeof value === 'bigint' ? `${value}` : value,
)
process.stdout.write(`${output}\n`, () => process.exit(0))
