/** It needs a server of its own, because an open transaction delays the topics of all databases. */
import pg from 'pg'
import { expect, it, onTestFinished } from 'vitest'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { topic } from '../../../../src/api/messaging.ts'
import { engineAvailable, postgresServer } from '../../../../src/api/testing/engines.ts'
import { holdfast } from '../../../../src/index.ts'

it.skipIf(!engineAvailable('postgres').available)(
  'a group that waits for an open transaction says so',
  async () => {
    const server = await postgresServer()
    onTestFinished(() => server.stop())
    const seen: string[] = []
    const event = (name, { task, error = '' } = {}) => void seen.push(`${name}: ${task}: ${error}`)
    const node = holdfast({
      namespace: 'shop',
      otherwise: postgres(server.url),
      observe: [{ event }],
    })
    onTestFinished(() => node.stop())
    const placed = topic<string>(node, 'placed', { partitions: 1 })
    placed.group('mail').consume((order) => void seen.push(order))
    await node.start()
    const client = new pg.Client(server.url)
    await client.connect()
    onTestFinished(() => client.end())
    const shows = (text: RegExp) =>
      expect.poll(() => seen.join('\n'), { timeout: 40_000 }).toMatch(text)

    await client.query('BEGIN; SELECT pg_current_xact_id()')
    await placed.send('an order')
    await shows(/partitionDelayed: .*open transaction/)
    await client.query('COMMIT')
    await shows(/backgroundRecovered: partition 0.*an order/s)
  },
)
