import { dirname } from 'node:path'
import { holdfast } from 'holdfast'
import {
  backupClusterFolder,
  cluster,
  clusterMember,
  clusterOperator,
} from 'holdfast/drivers/cluster'
import { inVirtualTime } from 'holdfast/testing'
import { expect, it } from 'vitest'
import { expectRecords, golden, namespace } from './fixture.ts'

const peers = { a: '127.0.0.1:24101', b: '127.0.0.1:24102', c: '127.0.0.1:24103' }

async function copyFolders({ disk }) {
  for (const [name, base64] of golden.cluster) {
    await disk.makeDirectory(dirname(`/old/${name}`))
    const file = await disk.open(`/old/${name}`, 'create')
    await file.writeAt(0, Buffer.from(base64, 'base64'))
    await file.close()
  }
}

function start(runtime, id, options = {}) {
  return clusterMember(runtime, {
    id,
    listen: peers[id],
    advertise: peers[id],
    peers,
    folder: `/old/${id}`,
    ...options,
  })
}

async function using(runtime, members, body) {
  const node = holdfast({ namespace, otherwise: cluster({ members }), runtime })
  await body(node).finally(() => node.stop())
}

// Member a has only its log; b and c have snapshots of different ages.
it.each([
  ['a', 'b', 'c'],
  ['b', 'c', 'a'],
  ['c', 'a', 'b'],
])('a cluster of 0.1 continues on %s and %s, and %s catches up', (first, second, late) =>
  inVirtualTime(async (_, runtime) => {
    await copyFolders(runtime)
    const members = Object.values(peers)
    const leader = await start(runtime, first, { electionMs: 500, snapshotEveryEntries: 7 })
    const other = await start(runtime, second, { electionMs: 5_000 })
    await using(runtime, members, (node) => expectRecords(node, golden.tokens.cluster))

    const last = await start(runtime, late, { electionMs: 500 })
    const operator = clusterOperator(runtime, { members })
    await operator.transfer(late)
    await Promise.all([operator.close(), leader.close()])
    await using(runtime, members, async (node) => {
      const saga = await (await node.port('records')).get('decision', 'saga/place/half/way')
      expect(saga.value).toMatch(/reserved on 0\.1.*paid today/)
    })
    await Promise.all([other.close(), last.close()])
  }),
)

it.each(['backup', 'a', 'b'])(
  'a backup of 0.1, or one of its folders, can be restored: %s',
  (name) =>
    inVirtualTime(async (_, runtime) => {
      await copyFolders(runtime)
      const path = name === 'backup' ? '/old/backup' : '/backup'
      if (name !== 'backup') await backupClusterFolder(runtime, { folder: `/old/${name}`, path })
      const member = await start(runtime, 'a', { peers: {}, folder: '/new' })
      const operator = clusterOperator(runtime, { members: [peers.a] })
      expect(await operator.restore(path)).toBe(1)
      await using(runtime, [peers.a], (node) => expectRecords(node, golden.tokens.cluster))
      await Promise.all([operator.close(), member.close()])
    }),
)
