import { expect, it } from 'vitest'
import { inVirtualTime } from '../../../src/api/testing.ts'
import { silentObserver } from '../../../src/core/observability/observer.ts'
import type { Disk } from '../../../src/core/runtime/disk.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { startMember } from '../../../src/drivers/cluster/member.ts'
import { createOperator } from '../../../src/drivers/cluster/operator.ts'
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

it.each(['identity', 'snapshots'])('reports a sync that hangs outside the log, in %s', (name) =>
  inVirtualTime(async (_, runtime) => {
    const reports: string[] = []
    function event(kind: string, fields?: Readonly<Record<string, unknown>>): void {
      if (fields?.task === 'the disk of member "a"') reports.push(`${kind} ${fields.error ?? ''}`)
    }
    const hang = sleep(runtime.timers, 20_000)
    const open: Disk['open'] = async (path, mode) => {
      const file = await runtime.disk.open(path, mode)
      return path.includes(name) ? { ...file, sync: () => hang.then(file.sync) } : file
    }
    const listen = '127.0.0.1:4100'
    const observer = { ...silentObserver, event }
    const options = { id: 'a', listen, peers: {}, folder: '/a', observer }
    await using _member = await startMember(
      { ...runtime, disk: { ...runtime.disk, open } },
      options,
      {},
    )
    await using operator = createOperator(runtime, { members: [listen] })
    await sleep(runtime.timers, 3_000)
    await operator.snapshot()
    await sleep(runtime.timers, 30_000)
    expect(reports).toEqual([
      expect.stringMatching(`^backgroundFailed .*a sync of /a/.*${name}.* has not finished`),
      'backgroundRecovered ',
    ])
  }),
)
