/** The table of gossip, CRDTs and failure detectors, for `public-api.ts`. */
import { phiAccrual, swim } from '../../src/api/coordination.ts'
import { gossip, lwwMap, orSet, pnCounter } from '../../src/api/data.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import { any, only, optional, options, text } from './places.ts'
import { type Made, name, row } from './public-api.ts'

export function ofGossip(node: HoldfastNode): Pick<Made, 'calls' | 'objects'> {
  const [set, counter, map] = [orSet().create('a'), pnCounter().create('a'), lwwMap().create('a')]
  const number = optional(only(50))
  const everyMs = optional(only(60_000))
  const tuning = { pauseMs: number, samplesMax: number, deviationMinMs: number }
  const calls = {
    swim: row(swim, () => [options({ everyMs })]),
    phiAccrual: row(phiAccrual, () => [
      options({ everyMs, threshold: number, firstIntervalMs: number, ...tuning }),
    ]),
    gossip: row(gossip, () => [
      only(node),
      name(),
      options({ state: only(orSet()), everyMs, retainMs: everyMs }),
    ]),
    orSet: row(orSet, () => []),
    pnCounter: row(pnCounter, () => []),
    lwwMap: row(lwwMap, () => []),
    'orSet().create': row(orSet().create, () => [text()]),
    'OrSet.add': row(set.add, () => [any('a')]),
    'OrSet.delete': row(set.delete, () => [any('a')]),
    'OrSet.has': row(set.has, () => [any('a')]),
    'OrSet.values': row(set.values, () => []),
    'PnCounter.add': row(counter.add, () => [{ good: 1, legal: ['-1'] }]),
    'PnCounter.value': row(counter.value, () => []),
    'LwwMap.set': row(map.set, () => [text(), any(1)]),
    'LwwMap.get': row(map.get, () => [text()]),
    'LwwMap.delete': row(map.delete, () => [text()]),
    'LwwMap.keys': row(map.keys, () => []),
  }
  return { calls, objects: { 'orSet()': orSet(), OrSet: set, PnCounter: counter, LwwMap: map } }
}
