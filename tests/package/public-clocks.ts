/**
 * The table of logical clocks, for `public-api.ts`.
 */
import {
  dottedVersion,
  hybridClock,
  lamportClock,
  vectorClock,
} from '../../src/api/coordination.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import { only, optional, options, text } from './places.ts'
import { type Made, name, row } from './public-api.ts'

export function ofClocks(node: HoldfastNode): Pick<Made, 'calls' | 'objects'> {
  const [vector, lamport, hybrid] = [vectorClock(), lamportClock(), hybridClock(node, 'orders')]
  const calls = {
    vectorClock: row(vectorClock, () => [{ good: 'a:1', legal: ['undefined', 'empty text'] }]),
    'vectorClock().tick': row(vector.tick, () => [text()]),
    'vectorClock().merge': row(vector.merge, () => [only(vector)]),
    'vectorClock().compare': row(vector.compare, () => [only(vector)]),
    'vectorClock().toString': row(vector.toString, () => []),
    dottedVersion: row(dottedVersion, () => [text(), only(vector), optional(only(vector))]),
    'dottedVersion().compare': row(dottedVersion('a', vector).compare, () => [only(vector)]),
    lamportClock: row(lamportClock, () => [options({ tiebreak: optional(only(1)) })]),
    'lamportClock().tick': row(lamport.tick, () => []),
    'lamportClock().receive': row(lamport.receive, () => [only(1n)]),
    hybridClock: row(hybridClock, () => [
      only(node),
      name(),
      options({ skewMaxMs: optional(only(5)) }),
    ]),
    'hybridClock().now': row(hybrid.now, () => []),
    'hybridClock().receive': row(hybrid.receive, () => [only('2000-01-01T00:00:00.000Z-0000')]),
  }
  const objects = { 'vectorClock()': vector, 'lamportClock()': lamport, 'hybridClock()': hybrid }
  return { calls: calls as Made['calls'], objects }
}
