import type { Pool } from 'mysql2/promise'
import { expectTypeOf } from 'vitest'
import { mysql } from '../../../src/api/drivers/mysql.ts'
import { branch, type LocalBranch } from '../../../src/api/transactions.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'

declare const node: HoldfastNode
declare const pool: Pool
interface Charge {
  cents: number
}

const explicit = branch<Charge>(node, 'charge', {
  database: mysql(pool),
  async try(charge, { tx }) {
    expectTypeOf(charge).toEqualTypeOf<Charge>()
    expectTypeOf(tx).toExtend<`${string}type argument${string}`>()
  },
  async confirm() {},
  async cancel() {},
})
expectTypeOf(explicit).toEqualTypeOf<LocalBranch<Charge, unknown>>()

const inferred = branch(node, 'charge', {
  database: mysql(pool),
  async run(charge: Charge, { tx }) {
    await tx.query('SELECT 1')
    return charge.cents
  },
})
expectTypeOf(inferred).toEqualTypeOf<LocalBranch<Charge, number>>()
