import { describe, expect, it } from 'vitest'
import { inVirtualTime } from '../../../../../src/api/testing.ts'
import { silentObserver } from '../../../../../src/core/observability/observer.ts'
import { paxosClient } from '../../../../../src/core/protocols/hosts/paxos/client.ts'
import { paxosHost } from '../../../../../src/core/protocols/hosts/paxos/host.ts'
import type { PaxosHost } from '../../../../../src/core/protocols/hosts/paxos/types.ts'
import { quorums } from '../../../../../src/core/protocols/paxos/quorum.ts'
import type { Runtime } from '../../../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../../../src/core/runtime/sleep.ts'
import type { World } from '../../../../../src/testing/simulator/world.ts'
import { keyValueMachine } from '../../../../scenarios/paxos/key-value.sim.ts'

const command = new TextEncoder().encode(JSON.stringify({ type: 'delete', key: 'k' }))

async function startGroup(world: World, runtime: Runtime, delayMs = (_id: string) => 0) {
  const members = ['a', 'b', 'c']
  const addresses = Object.fromEntries(members.map((id) => [id, `${id}:7400`]))
  const configuration = { members, addresses, retired: [], quorums: quorums(3) }
  const hosts: PaxosHost[] = []
  const events: string[] = []
  for (const id of members) {
    world.machine(id).process(id, async (own) => {
      const host = await paxosHost(own, {
        id,
        address: `${id}:7400`,
        folder: '/paxos',
        genesis: { configuration, alpha: 8 },
        machine: keyValueMachine(),
        electionMs: 200,
        heartbeatMs: 50,
        observer: { ...silentObserver, event: (name) => void events.push(`${id} ${name}`) },
        storage: (storage) => ({
          ...storage,
          async write(batch) {
            if (delayMs(id) > 0) await sleep(own.timers, delayMs(id))
            await storage.write(batch)
          },
        }),
      })
      hosts.push(host)
      await host.stopped
    })
  }
  const client = await paxosClient(runtime, {
    address: 'machine:0',
    members: Object.values(addresses),
  })
  const write = (): Promise<unknown> => client.command(command, { timeoutMs: 60_000 })
  await write()
  const leader = hosts.find((host) => host.status().role === 'leader') as PaxosHost
  return { hosts, leader, events, write }
}

describe('a hung disk', () => {
  it('makes the leader step down, stop taking values, and catch up later', () =>
    inVirtualTime(async (world, runtime) => {
      const { hosts, leader, events, write } = await startGroup(world, runtime)
      const resume = world.faults.hangDisk(leader.id)
      for (let n = 0; n < 1_200; n++) await write()
      const next = hosts.find((host) => host.status().role === 'leader') as PaxosHost
      expect(leader.status()).toMatchObject({ role: 'follower', diskStalled: true })
      expect(leader.status().lastSlot).toBeLessThan(1_100)
      resume()
      await sleep(runtime.timers, 10_000)
      expect(leader.status().commit).toBe(next.status().commit)
      expect(events).toEqual([`${leader.id} paxosDiskStalled`, `${leader.id} paxosDiskRecovered`])
    }))

  it('does not keep close() waiting', () =>
    inVirtualTime(async (world, runtime) => {
      const { leader } = await startGroup(world, runtime)
      world.faults.hangDisk(leader.id)
      const beganMs = world.nowMs()
      await leader.close()
      expect(world.nowMs() - beganMs).toBeLessThan(6_000)
    }))
})

it('keeps its leader if all disks take more than two election timeouts for each write', () =>
  inVirtualTime(async (world, runtime) => {
    let slowest: string | undefined
    const delayMs = (id: string): number => (slowest === undefined ? 0 : id === slowest ? 900 : 500)
    const { leader, write } = await startGroup(world, runtime, delayMs)
    const { promised } = leader.status()
    slowest = leader.id
    for (let n = 0; n < 20; n++) await write()
    expect(leader.status()).toMatchObject({ role: 'leader', promised })
  }))
