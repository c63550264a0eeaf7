/**
 * The table of replication and read-write splitting, for `public-api.ts`. Their servers are out of reach.
 */
import { readWriteSplit, replication } from '../../src/api/data.ts'
import { postgres } from '../../src/api/drivers/postgres.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import { notYet, only, optional, options, signal } from './places.ts'
import { type Made, name, row, work } from './public-api.ts'

export function ofReplicas(node: HoldfastNode): Pick<Made, 'calls' | 'objects'> {
  const refuse = () => Promise.reject(new Error('out of reach'))
  const primary = postgres({ query: refuse, connect: refuse })
  const [servers, replicas] = [{ a: primary, b: primary }, [primary]]
  const split = readWriteSplit(node, 'catalogue', { primary, replicas })
  const orders = replication(node, 'orders', { servers, confirmedBy: 1, ttlMs: 10_000 })
  const waiting = (fields = {}) => notYet(options({ signal: notYet(signal), ...fields }))
  const calls = {
    readWriteSplit: row(readWriteSplit, () => [
      only(node),
      name(),
      options({
        primary: only(primary),
        replicas: only(replicas),
        lagMaxMs: optional(only(5_000)),
        weights: optional(only([1])),
        primaryReadsMax: optional(only(1)),
      }),
    ]),
    'readWriteSplit().write': row(split.write, () => [only(work), waiting()]),
    'readWriteSplit().read': row(split.read, () => [
      only(work),
      waiting({ atLeast: notYet(optional(only('v1'))) }),
    ]),
    'readWriteSplit().position': row(split.position, () => []),
    'readWriteSplit().advanceTo': row(split.advanceTo, () => [only('v1')]),
    'readWriteSplit().pool': row(split.pool, () => [
      optional(
        options({
          readYourWrites: optional({ good: false, legal: ['true'] }),
          max: optional(only(1)),
        }),
      ),
    ]),
    replication: row(replication, () => [
      only(node),
      name(),
      options({
        servers: only(servers),
        confirmedBy: only(1),
        ttlMs: only(10_000),
        addresses: optional({ good: { a: 'db-a:5432' }, legal: ['an object'] }),
      }),
    ]),
    'replication().transaction': row(orders.transaction, () => [
      only(work),
      waiting({ isolation: notYet(optional(only('serializable'))) }),
    ]),
    'replication().session': row(orders.session, () => []),
    'replication().watch': row(orders.watch, () => [waiting()]),
    'replication().switchTo': row(orders.switchTo, () => [only('b')]),
  }
  return { calls, objects: { 'readWriteSplit()': split, 'replication()': orders } }
}
