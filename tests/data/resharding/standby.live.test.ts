/** A resharding to a primary with an asynchronous standby. */
import { describe, expect, it } from 'vitest'
import { byHash } from '../../../src/data/index.ts'
import { engineSuiteWith, postgresReplicated } from '../../../src/testing/engines/index.ts'
import { connect } from '../sharding/connect.mjs'
import { fixture } from '../sharding/fixture.ts'
import { committed, countIn, hooked, numbers } from './moving.ts'

engineSuiteWith(describe, { controlled: true })('postgres', 'a target with a standby', () => {
  const { databases, open, defer } = fixture('postgres')

  it('OR-4: the source keeps its rows until the standby has their copies', async () => {
    const table = 'CREATE TABLE orders (user_id INT PRIMARY KEY)'
    const { a } = await databases(['a'], table)
    await a.ask(`INSERT INTO orders SELECT n FROM ${numbers(20)}`)
    const servers = await postgresReplicated()
    defer(() => servers.stop())
    const b = await connect(servers.primary.url)
    defer(b.close)
    await b.ask(table)
    const layout = { tables: { orders: 'user_id' }, placement: byHash({ buckets: 2 }) }
    const first = open({ ...layout, databases: { a } })
    await first.node.start()
    await first.node.stop()

    let [sessionsAfterCopy, keptRows] = [0, 0]
    // Without the wait, the whole move needs fewer connections than this.
    async function resumeLate(): Promise<void> {
      if ((await countIn(b, 'orders')) === 0 || ++sessionsAfterCopy !== 60) return
      keptRows = await countIn(a, 'orders')
      servers.standby.resume()
    }
    const { node, resharding } = open({ ...layout, databases: { a, b: hooked(b, resumeLate) } })
    await node.start()
    await servers.standby.pause()
    expect(await resharding.run({ databases: ['b'], pauseMaxMs: 10_000 })).toEqual(committed)
    expect(keptRows).toBe(20)
  }, 240_000)
})
