/**
 * The table of keyspaces, for `public-api.ts`.
 */
import { keyspace, replicated } from '../../src/api/data.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import { any, notYet, only, optional, options, signal, text } from './places.ts'
import { type Made, name, row } from './public-api.ts'

export function ofKeyspaces(node: HoldfastNode): Pick<Made, 'calls' | 'objects'> {
  const members = [node.runtime.identity.process]
  const one = () => 1
  const carts = keyspace(node, 'carts', {
    members,
    copies: 1,
    folder: '/data',
    consistency: 'causal',
    merge: one,
  })
  const placement = { members: only(members), copies: only(1), folder: notYet(text('/data')) }
  const how = options({
    signal,
    consistency: optional(only('session')),
    atLeast: optional(only('0')),
  })
  const calls = {
    replicated: row(replicated, () => [options(placement)]),
    keyspace: row(
      (...values: Parameters<typeof keyspace>) => keyspace(...values).stop(),
      () => [
        only(node),
        name(),
        options({
          ...placement,
          consistency: only('causal'),
          quorum: optional(only({ read: 1, write: 1 })),
          merge: optional(only(one)),
          timeoutMs: optional(only(100)),
          sizeMax: optional(only(1_000)),
        }),
      ],
    ),
    'keyspace().get': row(carts.get, () => [text(), how]),
    'keyspace().set': row(carts.set, () => [text(), any(1), how]),
    'keyspace().update': row(carts.update, () => [text(), only(one), how]),
    'keyspace().delete': row(carts.delete, () => [text(), how]),
    'keyspace().position': row(carts.position, () => []),
  }
  return { calls: calls as Made['calls'], objects: { 'keyspace()': carts } }
}
