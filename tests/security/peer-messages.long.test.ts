/**
 * The protocols between peers, while each message on the network is preceded by damaged copies of itself. A run fails if a
 * process throws where nobody catches, or never ends. `HOLDFAST_FUZZ=100` runs a hundred times as many seeds.
 */
import { expect, it } from 'vitest'
import { distributedSnapshot, membership, phiAccrual, swim } from '../../src/api/coordination.ts'
import { cache, dht, gossip, keyspace, orSet } from '../../src/api/data.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import { paxosClient } from '../../src/core/protocols/hosts/paxos/client.ts'
import { paxosHost } from '../../src/core/protocols/hosts/paxos/host.ts'
import type { Runtime } from '../../src/core/runtime/runtime.ts'
import { settledWithin, sleep } from '../../src/core/runtime/sleep.ts'
import { inVirtualTime } from '../../src/testing/world.ts'
import { damagedJson } from './fuzzing.ts'

const seeds = Array.from(
  { length: 10 * Number(process.env.HOLDFAST_FUZZ ?? 1) },
  (_, index) => index + 1,
)
const members = ['a', 'b', 'c']
/** For each run, so that answers to damaged messages cannot multiply without end. */
const copiesMax = 600

function damaging(runtime: Runtime) {
  const { network, random } = runtime
  const seen = { copies: 0 }

  /** A datagram of Paxos has a format byte before its JSON. */
  function copiesOf(bytes: Uint8Array): Buffer[] {
    const [head, text] = [bytes.subarray(0, Number(bytes[0] === 1)), Buffer.from(bytes).toString()]
    // Frames to the store are objects, and messages between peers are lists.
    if (!(head.length > 0 || text.startsWith('[')) || seen.copies >= copiesMax) return []
    seen.copies += 2
    const damaged = () => damagedJson(text.slice(head.length), () => random.fraction('damage'))
    return [damaged(), damaged()].map((json) => Buffer.concat([head, Buffer.from(json)]))
  }

  function withCopies(frames: Buffer): Buffer[] {
    if (frames.length === 0) return []
    const end = 4 + frames.readUInt32BE()
    const copies = copiesOf(frames.subarray(4, end)).flatMap((copy) => {
      const length = Buffer.alloc(4)
      length.writeUInt32BE(copy.length)
      return [length, copy]
    })
    return [...copies, frames.subarray(0, end), ...withCopies(frames.subarray(end))]
  }

  const damagingNetwork: Runtime['network'] = {
    ...network,
    async bind(...given) {
      const socket = await network.bind(...given)
      const send: typeof socket.send = (target, bytes) => {
        for (const one of [...copiesOf(bytes), bytes]) socket.send(target, one)
      }
      return { address: socket.address, close: () => socket.close(), send }
    },
    async connect(...given) {
      const stream = await network.connect(...given)
      const write = stream.write.bind(stream)
      stream.write = (bytes) => write(Buffer.concat(withCopies(Buffer.from(bytes))))
      return stream
    },
  }
  return { seen, runtime: { ...runtime, network: damagingNetwork } }
}

type Use = (round: number) => unknown
const features: Record<string, (node: HoldfastNode) => Use | Promise<Use>> = {
  gossip(node) {
    const { state } = gossip(node, 'tills', { state: orSet<number>() })
    return (round) => (round % 3 === 2 ? state.delete(round - 1) : state.add(round))
  },
  async SWIM(node) {
    const tills = membership(node, 'tills', { detector: swim() })
    await tills.join({ zone: 'a' })
    return () => tills.current()
  },
  async 'phi accrual'(node) {
    const tills = membership(node, 'tills', { detector: phiAccrual() })
    await tills.join({ zone: 'a' })
    return () => tills.current()
  },
  Kademlia(node) {
    const table = dht<number>(node, 'table', { copies: 2 })
    return (round) => (round % 2 ? table.get(`${round - 1}`) : table.set(`${round}`, round))
  },
  MESI(node) {
    const prices = cache<number>(node, 'prices', { freshMs: 60_000, coherence: 'mesi' })
    return (round) => (round % 2 ? prices.get('soap') : prices.set('soap', round))
  },
  'Chandy-Lamport'(node) {
    const money = distributedSnapshot(node, 'money', { members, record: () => 1, receive() {} })
    return (round) => (round % 4 === 3 ? money.take({ timeoutMs: 2_000 }) : money.send('a', round))
  },
  keyspace(node) {
    const options = { members, copies: 2, folder: '/data', consistency: 'causal' } as const
    const carts = keyspace<number>(node, 'carts', options)
    return (round) => (round % 2 ? carts.get(`${round - 1}`) : carts.set(`${round}`, round))
  },
}

it.each(Object.keys(features))(
  'SC-9: %s outlives damaged messages',
  { timeout: 600_000 },
  async (name) => {
    for (const seed of seeds) {
      await inVirtualTime(
        async (world, plain) => {
          const { runtime, seen } = damaging(plain)
          const nodes = members.map((process) => world.node(runtime, { process }))
          const uses = await Promise.all(nodes.map((node) => features[name]?.(node)))
          await Promise.all(nodes.map((node) => node.start()))
          for (let round = 0; round < 12; round++) {
            // A peer that lies may make a call fail or wait, which is no fault of the parser.
            const calls = Promise.allSettled(uses.map(async (use) => use?.(round)))
            await Promise.all([settledWithin(plain.timers, calls, 5_000), sleep(plain.timers, 500)])
          }
          await Promise.all(nodes.map((node) => node.stop({ drainMs: 1_000 })))
          expect(seen.copies, `seed ${seed}`).toBeGreaterThan(20)
        },
        { seed },
      )
    }
  },
)

it('SC-9: Paxos outlives damaged messages, and applies only bytes', {
  timeout: 600_000,
}, async () => {
  for (const seed of seeds) {
    await inVirtualTime(
      async (_, plain) => {
        const { runtime, seen } = damaging(plain)
        const at = (port: number) => `${plain.identity.machine}:${port}`
        const addresses = Object.fromEntries(members.map((id, index) => [id, at(7_001 + index)]))
        const configuration = {
          members,
          addresses,
          quorums: { prepare: 2, accept: 2 },
          retired: [],
        }
        const given: unknown[] = []
        const noted = (bytes: Uint8Array) => Uint8Array.of(given.push(bytes))
        const machine = {
          apply: (_: number, bytes: Uint8Array) => noted(bytes),
          query: noted,
          snapshot: () => Uint8Array.of(1),
          restore() {},
        }
        const shared = { machine, genesis: { configuration, alpha: 4 }, snapshotEvery: 5 }
        const hosts = await Promise.all(
          members.map((id) =>
            paxosHost(runtime, { ...shared, id, folder: `/${id}`, address: addresses[id] ?? '' }),
          ),
        )
        const client = await paxosClient(runtime, {
          address: at(0),
          members: Object.values(addresses),
        })
        for (let round = 0; round < 8; round++) {
          const call = round % 2 ? client.question : client.command
          const [result] = await Promise.allSettled([
            call(Uint8Array.of(round), { timeoutMs: 2_000 }),
          ])
          if (result.status === 'fulfilled') given.push(result.value)
        }
        await Promise.all([client, ...hosts].map((one) => one.close()))
        expect(await Promise.all(hosts.map(({ stopped }) => stopped)), `seed ${seed}`).toEqual(
          Array(3).fill({ kind: 'closed' }),
        )
        expect(
          given.filter((bytes) => !(bytes instanceof Uint8Array)),
          `seed ${seed}`,
        ).toEqual([])
        expect(seen.copies).toBeGreaterThan(20)
      },
      { seed },
    )
  }
})
