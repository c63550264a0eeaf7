import { describe, expect, it } from 'vitest'
import {
  type ClusterMemberOptions,
  clusterMember,
  clusterOperator,
  clusterStores,
} from '../../../../src/api/drivers/cluster.ts'
import { type Runtime, sleep } from '../../../../src/api/runtime.ts'
import { inVirtualTime } from '../../../../src/api/testing.ts'
import { type ClusterWorld, clusterWorld } from '../../../scenarios/cluster/cluster-world.sim.ts'

/** Removes each member before it adds its successor, so that the last connection of a client never knows all new ones. */
async function replaceAll(cluster: ClusterWorld, runtime: Runtime): Promise<void> {
  await using operator = cluster.operator(runtime)
  for (const name of cluster.machines) {
    await operator.remove(name)
    await sleep(runtime.timers, 1_000)
    cluster.joiner(`new-${name}`)
    await operator.addLearner(`new-${name}`, `new-${name}:4100`)
    await sleep(runtime.timers, 1_500)
    await operator.promote(`new-${name}`)
  }
}

it('idle clients, watchers and operators follow a cluster whose members are all replaced', () =>
  inVirtualTime(async (world, runtime) => {
    const cluster = clusterWorld(world)
    await using idle = cluster.connect(runtime)
    await using watching = cluster.connect(runtime, { readFrom: 'any' })
    await using operator = cluster.operator(runtime)
    await idle.records.add('s', 'n', { by: 1 })
    await operator.transfer('m1')
    let wakes = 0
    const stop = watching.records.watch('s', () => wakes++)
    await replaceAll(cluster, runtime)
    await operator.transfer('new-m2')
    await sleep(runtime.timers, 1_000)
    wakes = 0
    await idle.records.put({ space: 's', key: 'k', value: '1', expected: 'absent', wakes: true })
    await sleep(runtime.timers, 200)
    expect(wakes).toBeGreaterThan(0)
    const ids = (await operator.status()).flatMap(({ report }) => report?.id ?? [])
    expect(ids.sort()).toEqual(['new-m1', 'new-m2', 'new-m3'])
    stop()
  }))

it('a watcher leaves a member whose disk is stalled', () =>
  inVirtualTime(async (world, runtime) => {
    const cluster = clusterWorld(world)
    await using operator = cluster.operator(runtime)
    await operator.transfer('m1')
    await using writer = cluster.connect(runtime)
    await using watching = cluster.connect(runtime, { readFrom: 'any', members: ['m2:4100'] })
    await writer.records.add('s', 'n', { by: 1 })
    let wakes = 0
    const stop = watching.records.watch('s', () => wakes++)
    await sleep(runtime.timers, 500)
    const resume = world.faults.hangDisk('m2')
    await writer.records.add('s', 'n', { by: 1 })
    await sleep(runtime.timers, 3_000)
    wakes = 0
    await writer.records.put({ space: 's', key: 'k', value: '1', expected: 'absent', wakes: true })
    await sleep(runtime.timers, 200)
    expect(wakes).toBe(1)
    stop()
    resume()
  }))

const secret = 'a long secret of the members'
const alone = (runtime: Runtime, id: string, listen: string, more: Partial<ClusterMemberOptions>) =>
  clusterMember(runtime, { id, listen, peers: {}, folder: `/${id}`, electionMs: 100, ...more })

describe.each([
  { kind: 'the same secret', other: { secret }, message: /now belongs to another cluster/ },
  {
    kind: 'another clusterId',
    other: { secret, clusterId: 'other' },
    message: /clusterId, "holdfast"/,
  },
])('a cluster with $kind at the address of a former member', ({ other, message }) => {
  it('is passed over, and is named when no other address is left', () =>
    inVirtualTime(async (_, runtime) => {
      const options = { members: ['machine:1'], secret }
      await using first = await alone(runtime, 'a', 'machine:1', { secret })
      await using stores = clusterStores(runtime, { ...options, namespace: 'n' })
      await using operator = clusterOperator(runtime, options)
      await stores.records.add('s', 'n', { by: 1 })
      const joiner = { id: 'b', listen: 'machine:2', folder: '/b', electionMs: 100, secret }
      const second = await clusterMember(runtime, joiner)
      await operator.addLearner('b', 'machine:2')
      await sleep(runtime.timers, 1_000)
      await operator.promote('b')
      await operator.transfer('b')
      await operator.remove('a')
      await first.close()
      await second.close()
      await using _stranger = await alone(runtime, 'x', 'machine:1', other)

      const sum = stores.records.add('s', 'n', { by: 1 })
      await sleep(runtime.timers, 3_000)
      const restarted = await clusterMember(runtime, joiner)
      expect(await sum).toBe(2n)

      await restarted.close()
      await using _another = await alone(runtime, 'y', 'machine:2', other)
      await expect(stores.records.add('s', 'n', { by: 1 })).rejects.toMatchObject({
        code: 'configuration',
        message: expect.stringMatching(message),
      })
    }))
})

it('a client without credentials is told that it has the wrong clusterId', () =>
  inVirtualTime(async (_, runtime) => {
    await using _member = await alone(runtime, 'a', '127.0.0.1:1', { clusterId: 'restored' })
    const options = { members: ['127.0.0.1:1'], namespace: 'n', clusterId: 'first' }
    await using stores = clusterStores(runtime, options)
    await expect(stores.records.get('s', 'k')).rejects.toThrow(
      'has the clusterId "restored"; expected "first"',
    )
  }))
