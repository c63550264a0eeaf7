import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { clusterMember } from '../../../src/api/drivers/cluster.ts'
import { holdfast } from '../../../src/index.ts'
import { freePort } from '../../../src/testing/engines/ports.ts'

it('RF-8: stopping a node closes the member on its runtime, which hands leadership over', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-cluster-'))
  const peers = {}
  for (const id of ['a', 'b', 'c']) peers[id] = `127.0.0.1:${await freePort()}`
  const machines = await Promise.all(
    Object.entries(peers).map(async ([id, listen]) => {
      const node = holdfast({ namespace: id, observe: [] })
      const options = { id, listen, peers, folder: join(folder, id) }
      return { node, member: await clusterMember(node.runtime, options) }
    }),
  )
  onTestFinished(async () => {
    await Promise.all(machines.map(({ node }) => node.stop()))
    rmSync(folder, { recursive: true })
  })
  const leader = () => machines.find(({ member }) => member.status().role === 'leader')
  await expect.poll(leader).toBeDefined()
  const { node, member } = leader()

  // The member's tasks never end by themselves, so a node that waited for them would outlast the test.
  await node.stop({ drainMs: 600_000 })

  expect(await Promise.race([member.stopped, 'running'])).toEqual({ kind: 'closed' })
  await member.close()
  await expect.poll(() => leader()?.member.id ?? member.id).not.toBe(member.id)
})
