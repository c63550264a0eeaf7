import { expect, it, vi } from 'vitest'
import { partitionedNetwork } from './network.ts'

const names = ['a', 'b', 'c']
const patiently = { timeout: 120_000 }

for (const protocol of ['raft', 'paxos']) {
  it.concurrent(`RF-5, RF-9, PX-5: ${protocol} goes on without a leader that is cut off, and survives kill -9 of all`, async (context) => {
    const network = await partitionedNetwork(
      context,
      new URL('consensus.live-child.mjs', import.meta.url),
      names,
    )
    const call = (name: string, command: string, id?: string) =>
      network.call(name, command, protocol, id)
    const add = (name: string, id: string) => vi.waitFor(() => call(name, 'add', id), patiently)
    expect(await Promise.all(names.map((name) => add(name, 'first')))).toEqual([1, 1, 1])

    const leader = String(await vi.waitUntil(() => call('a', 'leader'), patiently))
    network.partition(leader)
    const doubtful = call(leader, 'add', 'doubtful').catch(({ code }) => code)
    expect(await add(leader === 'a' ? 'b' : 'a', 'second')).toBe(2)
    await expect(call(leader, 'read')).rejects.toMatchObject({ code: 'unavailable' })
    expect(['outcome-unknown', 'unavailable']).toContain(await doubtful)
    network.heal()
    expect(await add(leader, 'doubtful')).toBe(3)

    await Promise.all(names.map(network.kill))
    await Promise.all(names.map(network.start))
    expect(await Promise.all([add('a', 'second'), add('b', 'doubtful'), add('c', 'last')])).toEqual(
      [2, 3, 4],
    )
  })
}
