/** Background work of drivers that reports its failure and its recovery, in virtual time. */
import { expect, it } from 'vitest'
import { cluster, clusterMember } from '../../src/api/drivers/cluster.ts'
import { UnavailableError } from '../../src/core/errors/errors.ts'
import { sleep } from '../../src/core/runtime/sleep.ts'
import { postgresRecords } from '../../src/drivers/postgres/records.ts'
import { checkLiveness } from '../../src/drivers/shared/connection/liveness.ts'
import { driverOutages } from '../../src/drivers/shared/connection/outages.ts'
import { leaseSweeps, recordSweeps } from '../../src/drivers/shared/polling/sweeps.ts'
import { withNode } from '../../src/testing/with-node.ts'

function reporting(body) {
  const reports: string[] = []
  const event = (name, { task } = {}) =>
    name.startsWith('background') && reports.push(`${name}: ${task}`)
  return withNode(
    (fixture) =>
      body({ ...fixture, reports, wait: (ms) => sleep(fixture.node.runtime.timers, ms) }),
    { observe: [{ event }] },
  )
}

it(
  'a Raft member reports a peer that stays unreachable, and a client reports the lost majority',
  reporting(async ({ node, another, reports, wait }) => {
    const { runtime, observer } = node
    const peers = { a: `${runtime.identity.machine}:7001`, b: `${runtime.identity.machine}:7002` }
    const secret = 'a secret that is long enough for the cluster'
    const start = (id) =>
      clusterMember(runtime, { id, listen: peers[id], peers, folder: `/${id}`, secret, observer })
    await using _a = await start('a')
    await using client = another({ records: cluster({ members: [peers.a], secret }) })
    const records = await client.port('records')
    const read = records.get('orders', '1').catch(() => {})
    await wait(2_000)
    expect(reports).toEqual([])
    await wait(8_000)
    const tasks = [
      'the connection from Raft member "a" to "b"',
      'the connection to the cluster',
      'the first election of Raft member "a"',
    ]
    expect(reports.splice(0).sort()).toEqual(tasks.map((task) => `backgroundFailed: ${task}`))
    await read
    await using _b = await start('b')
    await records.get('orders', '1')
    expect(reports.sort()).toEqual(tasks.map((task) => `backgroundRecovered: ${task}`))
  }),
)

it(
  'a sweep that fails is reported and retried, until the driver closes',
  reporting(async ({ node, reports, wait }) => {
    const { outages, close } = driverOutages(node)
    let isDown = true
    let sweeps = 0
    async function query(_, values) {
      if (values !== undefined) return [{ place: 1, answer: '1' }]
      sweeps += 1
      if (isDown) throw new UnavailableError('down')
      return []
    }
    const records = postgresRecords(
      { query, outages },
      { namespace: 'test', timers: node.runtime.timers },
    )
    const value = '1'.repeat(100_000) // not batched, which takes real time
    const write = () =>
      records.put({ space: 'a', key: 'b', value, expected: 'absent', expiresInMs: 1_000 })
    await write()
    await wait(600_000)
    isDown = false
    await wait(600_000)
    const task = 'the sweep of expired records in Postgres'
    expect([...new Set(reports)]).toEqual([
      `backgroundFailed: ${task}`,
      `backgroundRecovered: ${task}`,
    ])

    isDown = true
    await write()
    await wait(600_000)
    close()
    const before = sweeps
    await wait(600_000)
    expect(sweeps - before).toBe(1)
  }),
)

for (const [kind, sweeps] of Object.entries({ records: recordSweeps, leases: leaseSweeps })) {
  it(
    `a sweep of ${kind} recovers within seconds of its server, without a further write`,
    reporting(async ({ node, reports, wait }) => {
      const { outages } = driverOutages(node)
      let isDown = true
      async function sweep() {
        if (isDown) throw new UnavailableError('down')
      }
      const onWrite = sweeps(node.runtime.timers, () => outages('the sweep'), sweep)
      onWrite('name')
      await wait(100)
      isDown = false
      await wait(10_000)
      expect(reports).toEqual(['backgroundFailed: the sweep', 'backgroundRecovered: the sweep'])
    }),
  )
}

it(
  'a connection is given up when its pings get no answer, and not when they fail',
  reporting(async ({ node, wait }) => {
    const silent: string[] = []
    const { timers } = node.runtime
    const stop = checkLiveness(
      timers,
      () => Promise.reject(new Error('NOPERM')),
      () => silent.push('refused'),
    )
    checkLiveness(
      timers,
      () => new Promise(() => {}),
      () => silent.push('frozen'),
    )
    await wait(8_000)
    expect(silent).toEqual(['frozen'])
    await wait(60_000)
    expect(silent).toEqual(['frozen'])
    stop()
  }),
)
