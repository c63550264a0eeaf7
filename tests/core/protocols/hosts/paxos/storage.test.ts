import { expect, it } from 'vitest'
import { paxosStorage } from '../../../../../src/core/protocols/hosts/paxos/storage.ts'
import { quorums } from '../../../../../src/core/protocols/paxos/quorum.ts'
import type { DurableRecord } from '../../../../../src/core/protocols/paxos/types.ts'
import { inVirtualTime } from '../../../../../src/testing/world.ts'

it('a state beyond the size of a segment is not written again with every record', () =>
  inVirtualTime(async (_, runtime) => {
    const configuration = { members: ['a'], quorums: quorums(1), addresses: {}, retired: [] }
    const options = { folder: '/a', id: 'a', genesis: { configuration, alpha: 1 } }
    const storage = await paxosStorage(runtime, options)
    const write = (record: DurableRecord) =>
      storage.write([{ ticket: 1, sync: true, records: [record] }])
    const state = new Uint8Array(1_000_000).fill(200)
    await write({
      kind: 'snapshot',
      keepFrom: 2,
      snapshot: { slot: 1, configurations: [{ from: 1, configuration }], state },
    })
    await write({ kind: 'round', round: 1 })
    const files = await runtime.disk.list('/a')
    for (const round of [2, 3, 4]) await write({ kind: 'round', round })
    expect(await runtime.disk.list('/a')).toEqual(files)
    await storage.close()
    const { round, snapshot } = (await paxosStorage(runtime, options)).restored
    expect([round, snapshot?.state.length, snapshot?.state.at(-1)]).toEqual([4, 1_000_000, 200])
  }))
