// One machine: a cluster member, a member of a state machine, and a client of both. `BUILD` is a built checkout of any release.

import process from 'node:process'
import { setTimeout as sleep } from 'node:timers/promises'
import { serveCommands } from '../../../core/protocols/partitions/commands.mjs'
import { importEntry } from '../../../golden/entry-point.mjs'

const { BUILD, FOLDER, READ_BY } = process.env
const { holdfast } = await importEntry(BUILD, '')
const { lock, raft, stateMachine } = await importEntry(BUILD, 'coordination')
const { cluster, clusterMember } = await importEntry(BUILD, 'drivers/cluster')

const [id, host, ...ids] = process.argv.slice(2)
const subnet = host.slice(0, host.lastIndexOf('.'))
const peers = Object.fromEntries(ids.map((name, index) => [name, `${subnet}.${index + 1}:4100`]))
const secret = 'the secret of a cluster in network namespaces'

const node = holdfast({
  namespace: 'faults',
  process: id,
  listen: `${host}:7000`,
  tls: false,
  observe: process.env.LOUD ? undefined : [],
  otherwise: cluster({
    members: Object.values(peers),
    secret,
    readFrom: id === ids[0] ? 'any' : 'leader',
  }),
})
const member = await clusterMember(node.runtime, {
  id,
  listen: peers[id],
  peers,
  secret,
  folder: `${FOLDER}/cluster`,
  readBy: READ_BY,
  snapshotEveryEntries: 500,
  observer: node.observer,
})
member.stopped.then(({ kind, error }) => {
  if (kind === 'closed') return
  process.stderr.write(`member ${id} has stopped (${kind}): ${error?.stack}\n`)
  process.exit(1)
})

const counters = stateMachine(node, 'counters', {
  protocol: raft({ members: ids, folder: `${FOLDER}/counters`, timeoutMs: 5_000 }),
  initial: {},
  apply(state, key) {
    state[key] = (state[key] ?? 0) + 1
    return state[key]
  },
})
const mutex = lock(node, 'mutex', { ttlMs: 3_000 })
const records = () => node.port('records')

const commands = {
  role: () => member.status().role,
  async get(key) {
    const found = await (await records()).get('space', key)
    return found === undefined ? 'absent' : { version: found.version, value: found.value }
  },
  async put(key, value, expected) {
    const version = await (await records()).put({ space: 'space', key, value, expected })
    return version === undefined ? 'conflict' : { version }
  },
  count: async (key) => BigInt(await counters.read((state) => state[key] ?? 0)),
  increment: async (key, commandId) => BigInt(await counters.run(key, { id: commandId })),
  /** The times are on the machine's monotonic clock, which all namespaces share. */
  async hold() {
    const held = await mutex.acquire('key', { signal: AbortSignal.timeout(4_000) })
    const from = process.hrtime.bigint()
    await sleep(15)
    const to = process.hrtime.bigint()
    const wasHeld = held.isHeld()
    await held.release().catch(() => {})
    return wasHeld ? { from, to, token: held.token } : undefined
  },
  async stop() {
    await node.stop({ drainMs: 2_000 })
  },
}
// Not awaited: a start can need the other members, which the test starts afterwards.
await serveCommands(commands, () => void node.start())
