/** A shelf behind a TCC branch on SQLite, and a caller. */
import { createServer, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import { DatabaseSync } from 'node:sqlite'
import { onTestFinished } from 'vitest'
import { z } from 'zod'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { branch, type RemoteBranch } from '../../../../src/api/transactions.ts'
import { refuse } from '../../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import type {
  BranchOperation,
  BranchProtocol,
  BranchRequest,
} from '../../../../src/core/primitives/remote-branch/types.ts'

export function shelf(node: HoldfastNode, name = 'reserve') {
  const db = new DatabaseSync(':memory:')
  db.exec('CREATE TABLE shelf (free, sold); INSERT INTO shelf VALUES (10, 0)')
  const read = () => Object.values(db.prepare('SELECT * FROM shelf').get()) as [number, number]
  const move = (free: number, sold = 0) =>
    void db.prepare('UPDATE shelf SET free = free + ?, sold = sold + ?').run(free, sold)
  const database = sqlite(db)
  const reserve = branch(node, name, {
    database,
    input: z.number(),
    try(units) {
      move(-units)
      return read()[0] < 0 ? refuse('sold out') : { units }
    },
    confirm: (_, { result }) => move(0, result.units),
    cancel: (_, { result }) => move(result.units),
  })
  return { db, database, reserve, read, move }
}

export const caller =
  (
    node: HoldfastNode,
    remote: RemoteBranch<never>,
    protocol: BranchProtocol = 'tcc',
    more: Partial<BranchRequest> = {},
  ) =>
  (operation: BranchOperation, gid: string, input?: unknown) =>
    remote.send(node, {
      protocol,
      operation,
      gid,
      branchId: '01',
      id: 'order/é',
      timeoutMs: 60_000,
      ...more,
      input: input as never,
    })

export async function listen(listener: RequestListener): Promise<string> {
  const server = createServer({ keepAliveTimeout: 600_000 }, listener)
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  onTestFinished(() => server.close().closeAllConnections())
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}
