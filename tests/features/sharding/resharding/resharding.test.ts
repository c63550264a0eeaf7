/** Waiting for a resharding, in virtual time. */
import { expect, it } from 'vitest'
import { byHash, shards } from '../../../../src/api/data.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { sleep } from '../../../../src/api/runtime.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { userDatabase } from '../../../scenarios/user-database.sim.ts'

it(
  'only a node that has run no migration is reminded to start',
  withNode(async ({ node, another }) => {
    const warned: string[] = []
    for (const name of ['script', 'server']) {
      const event = (kind: string) => void (kind === 'nodeNotStarted' && warned.push(name))
      const users = shards(another({ observe: [{ event }] }), name, {
        databases: { a: sqlite(userDatabase('CREATE TABLE users (id INT PRIMARY KEY)')) },
        placement: byHash({ buckets: 2 }),
        tables: { users: 'id' },
      })
      if (name === 'script') await users.each(() => {})
    }
    await sleep(node.runtime.timers, 60_000)
    expect(warned).toEqual(['server'])
  }),
)

it(
  'OR-1: run() warns while no started process has taken the resharding, and ends when one has',
  withNode(async ({ node, another }) => {
    const database = () => sqlite(userDatabase('CREATE TABLE users (id INT PRIMARY KEY)'))
    const options = {
      databases: { a: database(), b: database() },
      placement: byHash({ buckets: 2 }),
      tables: { users: 'id' },
    }
    const define = (on: HoldfastNode) => shards(on, 'users', options).resharding
    const warnings: unknown[] = []
    const event = (name: string, fields: unknown) =>
      void (name === 'reshardingUnclaimed' && warnings.push(fields))
    const script = another({ observe: [{ event }] })
    const running = define(script).run({ databases: ['b'] }, { id: 'retire-a' })
    await sleep(node.runtime.timers, 65_000)
    expect(warnings).toEqual(Array(2).fill({ name: 'users', id: 'retire-a' }))
    define(node)
    await node.start()
    expect(await running).toEqual({ status: 'committed' })
    await sleep(node.runtime.timers, 60_000)
    expect(warnings).toHaveLength(2)
    await script.stop()
  }),
)
