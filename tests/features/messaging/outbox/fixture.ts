import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { queue } from '../../../../src/features/messaging/queue/queue.ts'
import { type NodeFixture, withNode } from '../../../../src/testing/with-node.ts'
import { type UserDatabase, userDatabase } from '../../../scenarios/user-database.sim.ts'

type Body = (fixture: NodeFixture & { readonly database: UserDatabase }) => Promise<void>

/** The node's database is the user's own. */
export const withDatabase = (body: Body) => async (): Promise<void> => {
  const database = userDatabase()
  const options = { database: sqlite(database as never) }
  await withNode((fixture) => body({ ...fixture, database }), options)()
}

/** What comes out of the queue, in order. */
export function received(node: HoldfastNode, name = 'orders'): { readonly payloads: unknown[] } {
  const payloads: unknown[] = []
  queue(node, name).consume((payload) => void payloads.push(payload), { concurrency: 1 })
  return { payloads }
}
