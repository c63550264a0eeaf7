import { expect, it } from 'vitest'
import { sleep } from '../../../src/runtime/sleep.ts'
import { inVirtualTime } from '../../../src/testing/index.ts'
import { clusterWorld } from '../../scenarios/cluster/cluster-world.sim.ts'

it('moves readers away from a follower whose disk hangs', () =>
  inVirtualTime(async (world, runtime) => {
    const cluster = clusterWorld(world)
    const { records } = cluster.connect(runtime)
    const record = { space: 's', key: 'k', expected: 'absent' } as const
    await records.put({ ...record, key: 'first', value: '0' })
    const readers = Array.from({ length: 12 }, () => cluster.connect(runtime, { readFrom: 'any' }))
    for (const reader of readers) await reader.records.get('s', 'k')
    world.faults.hangDisk(cluster.machines.find((name) => name !== cluster.leader()?.name) ?? '')
    await records.put({ ...record, value: '1' })
    await sleep(runtime.timers, 1_000)
    for (const reader of readers) expect((await reader.records.get('s', 'k'))?.value).toBe('1')
  }))
