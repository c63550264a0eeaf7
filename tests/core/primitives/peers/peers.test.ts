import { expect, it } from 'vitest'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { openPeers } from '../../../../src/core/primitives/peers/peers.ts'
import type { Peers } from '../../../../src/core/primitives/peers/types.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { simulatedCertificate } from '../../../../src/testing/simulator/tls/handshake.ts'
import { inVirtualTime, type WorldNodeOptions } from '../../../../src/testing/world.ts'

interface Member extends Peers<string> {
  readonly node: HoldfastNode
  readonly heard: string[]
}

type Transport = 'streams' | 'datagrams'
const transports = ['streams', 'datagrams'] as const

async function member(node: HoldfastNode, transport: Transport, name = 'g'): Promise<Member> {
  const heard: string[] = []
  const peers = await openPeers<string>(node, {
    kind: 'test',
    name,
    transport,
    receive: (from, message) => heard.push(`${from.process}:${message}`),
  })
  return { ...peers, node, heard }
}

/** Several nodes in one process. */
const together = (
  transport: Transport,
  body: (
    join: (process: string, options?: WorldNodeOptions, name?: string) => Promise<Member>,
    settle: () => Promise<void>,
  ) => Promise<void>,
) =>
  inVirtualTime(async (world, runtime) => {
    const all: Member[] = []
    await body(
      async (process, options, name) => {
        const identity = { ...runtime.identity, process, incarnation: String(all.length) }
        const made = await member(
          world.node({ ...runtime, identity }, { observe: [], ...options }),
          transport,
          name,
        )
        all.push(made)
        return made
      },
      () => sleep(runtime.timers, 3_000),
    )
    for (const { close, node } of all) await close().then(() => node.stop())
  })

it.each(transports)('%s: by name, by address, to itself, large, and as a last word', (transport) =>
  together(transport, async (join, settle) => {
    const [a, b, stranger] = [await join('a'), await join('b'), await join('c', {}, 'other')]
    expect(b.current().map(({ process }) => process)).toEqual(['a', 'b'])
    const large = 'x'.repeat(100_000)
    a.send('a', 'self')
    a.send('nobody', 'lost')
    stranger.send(a.self.address, 'other group')
    for (const [to, text] of [
      ['a', 'name'],
      [a.self.address, 'address'],
      ['a', large],
    ] as const)
      b.send(to, text)
    await b.close()
    await settle()
    expect(a.heard.sort()).toEqual(['a:self', 'b:address', 'b:name', `b:${large}`])
    expect(a.current()).toEqual([a.self])

    const again = await join('b')
    await settle()
    a.send('b', 'new address')
    await settle()
    expect(again.heard).toEqual(['a:new address'])
  }),
)

it.each(transports)('GO-4, %s: secrets keep strangers out, also while they rotate', (transport) =>
  together(transport, async (join, settle) => {
    const [old, fresh, wrong] = ['o', 'f', 'w'].map((letter) => letter.repeat(40)) as [
      string,
      string,
      string,
    ]
    const a = await join('a', { secrets: [old, fresh] })
    for (const [name, options] of Object.entries({
      b: { secrets: [fresh, old] },
      c: { secrets: [wrong] },
      d: {},
    })) {
      ;(await join(name, options)).send(a.self.address, 'hello')
    }
    await settle()
    expect(a.heard).toEqual(['b:hello'])
  }),
)

it('with tls, only certificates that name the peers are heard, and no datagram is', async () => {
  const [peer, caller] = [
    simulatedCertificate(['shop', 'peers.world']),
    simulatedCertificate(['shop']),
  ]
  await together('datagrams', async (join, settle) => {
    const a = await join('a', { tls: peer })
    for (const [name, options] of Object.entries({ b: { tls: peer }, c: { tls: caller }, d: {} })) {
      ;(await join(name, options)).send('a', 'hello')
    }
    await settle()
    expect(a.heard).toEqual(['b:hello'])
  })
})

it('what waits for a peer is bounded', () =>
  together('streams', async (join, settle) => {
    const [a, b] = [await join('a'), await join('b')]
    for (let count = 0; count < 30; count++) b.send('a', 'x'.repeat(1_000_000))
    await settle()
    expect(a.heard.length).toBe(17)
  }))

it('a peer that has dropped out of the registry is reached again when the partition ends', () =>
  inVirtualTime(async (world, runtime) => {
    let far: Member | undefined
    world.embedded()
    world.machine('far').process('node', async (own) => {
      far = await member(world.node(own, { observe: [] }), 'streams')
      await sleep(own.timers, 3_600_000)
    })
    const near = await member(world.node(runtime), 'streams')
    async function sendFor(seconds: number, text: string): Promise<void> {
      for (let second = 0; second < seconds; second++) {
        near.send(far?.self.process ?? '', text)
        await sleep(runtime.timers, 1_000)
      }
    }
    await sendFor(5, 'before')
    world.faults.partition('far', 'store')
    world.faults.partition('far', runtime.identity.machine)
    await sendFor(30, 'during')
    world.faults.heal()
    world.faults.partition('far', 'store')
    await sendFor(5, 'after')
    expect(near.current()).toEqual([near.self])
    expect(far?.heard.at(-1)).toMatch(/:after$/)
    await near.close()
    await near.node.stop()
  }))
