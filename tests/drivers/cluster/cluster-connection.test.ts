import { expect, it } from 'vitest'
import { inVirtualTime } from '../../../src/api/testing.ts'
import { ConfigurationError } from '../../../src/core/errors/errors.ts'
import type { ByteStream } from '../../../src/core/runtime/network.ts'
import type { Runtime } from '../../../src/core/runtime/runtime.ts'
import { clusterWorld } from '../../scenarios/cluster/cluster-world.sim.ts'

it('a write whose answer was lost is unknown, though the next member lets nobody in', () =>
  inVirtualTime(async (world, runtime) => {
    const cluster = clusterWorld(world, { members: 1 })
    const { runtime: trapped, lose } = losesOneResponse(runtime)
    const stores = cluster.connect(trapped)
    const record = { space: 'payments', key: '1', value: '"charged"', expected: 'absent' } as const
    expect(await stores.records.put({ ...record, key: '0' })).toBeDefined()
    lose()
    await expect(stores.records.put(record)).rejects.toMatchObject({ outcome: 'unknown' })
    const direct = cluster.connect(runtime)
    expect(await direct.records.get('payments', '1')).toMatchObject({ value: '"charged"' })
    // Nothing left this time, so the true reason is told.
    await expect(stores.records.put(record)).rejects.toMatchObject({ code: 'configuration' })
    await direct.close()
    await stores.close()
  }))

it('reads a page of large records in several responses', () =>
  inVirtualTime(async (world, runtime) => {
    const cluster = clusterWorld(world, { members: 1 })
    const { records, close } = cluster.connect(runtime)
    const value = 'v'.repeat(500_000)
    for (const key of 'abcd') await records.put({ space: 's', key, value, expected: 'absent' })
    const keys = async (page: { after?: string; limit: number }) =>
      (await records.list('s', page)).map(({ key }) => key).join('')
    expect(await keys({ limit: 10 })).toBe('abcd')
    expect(await keys({ limit: 3 })).toBe('abc')
    expect(await keys({ after: 'a', limit: 2 })).toBe('bc')
    const [member] = cluster.living.values()
    const [[, space] = []] = member?.machine.state.keyspaces.from('') ?? []
    expect(space?.records.list('s', { limit: 10, lengthMax: 1_000_000 })).toHaveLength(2)
    await close()
  }))

/** After `lose()` the next answer is lost with its connection, and no other connection is let in. */
function losesOneResponse(runtime: Runtime): { readonly runtime: Runtime; lose(): void } {
  let mode: 'open' | 'losing' | 'refused' = 'open'
  const trap = (stream: ByteStream): ByteStream => ({
    ...stream,
    receive: (receiver) =>
      stream.receive({
        ...receiver,
        data(bytes) {
          if (mode === 'open') return receiver.data(bytes)
          mode = 'refused'
          stream.destroy()
          receiver.failed(new Error('reset'))
        },
      }),
  })
  const network: Runtime['network'] = {
    ...runtime.network,
    async connect(address, options) {
      if (mode === 'refused') throw new ConfigurationError('the other side has another secret')
      return trap(await runtime.network.connect(address, options))
    },
  }
  return {
    runtime: { ...runtime, network },
    lose() {
      mode = 'losing'
    },
  }
}
