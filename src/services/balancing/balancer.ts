/**
 * Load balancers as values: a client is told by one word who gets its next call. They take no node, so the client that
 * uses one gives it chance, a clock and its endpoints.
 */

import { requireNumber, requireOptions } from '../../ports/arguments.ts'
import { keepUnknownOptions } from '../../ports/options/kept-options.ts'
import { optionNames } from '../../ports/options/option-names.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { fewestCallsPicker } from './fewest-calls.ts'
import { keyedPicker, networkOf } from './keyed.ts'
import type { Picker } from './picker.ts'
import { callsInFlight, powerOfTwoPicker } from './power-of-two.ts'
import { reportedLoad } from './reported-load.ts'
import { responseTime } from './response-time.ts'
import { roundRobinPicker } from './round-robin.ts'
import { smoothWeightedPicker } from './smooth-weighted.ts'
import { weightedRandomPicker } from './weighted-random.ts'

const hashNames = optionNames<ConsistentHashOptions>({ loadMax: true })

export interface Balancer {
  /** For people: `power-of-two`. */
  readonly balancer: string
  /** For each client anew: it is told of this client's endpoints and calls alone. */
  picker(runtime: Pick<Runtime, 'random' | 'clock'>): Picker
}

type PickerOf = Balancer['picker']

// Each function is one object, so that the same balancer, named twice, is the same option.
const byCallsInFlight: PickerOf = ({ random }) => powerOfTwoPicker(random, callsInFlight)
const byTurn: PickerOf = ({ random }) => roundRobinPicker(random)
const bySmoothTurn: PickerOf = ({ random }) => smoothWeightedPicker(random)
const byChance: PickerOf = ({ random }) => weightedRandomPicker(random)
const byConnections: PickerOf = ({ random }) =>
  fewestCallsPicker(random, { name: 'least-connections', byWeight: true })
const byActive: PickerOf = ({ random }) =>
  fewestCallsPicker(random, { name: 'least-active', byWeight: false })
const byResponseTime: PickerOf = ({ random, clock }) =>
  powerOfTwoPicker(random, responseTime(clock))
const byLoad: PickerOf = ({ random }) => powerOfTwoPicker(random, reportedLoad)
const byAddress: PickerOf = ({ random }) =>
  keyedPicker(random, { name: 'ip-hash', keyOf: networkOf })
function byKey(this: ConsistentHashOptions, { random }: Parameters<PickerOf>[0]): Picker {
  const { loadMax } = this
  return keyedPicker(random, { name: 'consistent-hash', loadMax, keyOf: (key) => key })
}

/**
 * Of two drawn by weight, the one with fewer calls of this client in flight. For calls that differ in cost and servers
 * that differ in speed. The default of clients.
 */
export function powerOfTwo(): Balancer {
  return { balancer: 'power-of-two', picker: byCallsInFlight }
}

/** Everybody in turn, however busy. For calls that are all alike on servers that are all alike. */
export function roundRobin(): Balancer {
  return { balancer: 'round-robin', picker: byTurn }
}

/** In turn, in exact proportion to the weights, and never many times in a row. */
export function smoothWeighted(): Balancer {
  return { balancer: 'smooth-weighted', picker: bySmoothTurn }
}

/** By chance, in proportion to the weights. */
export function weightedRandom(): Balancer {
  return { balancer: 'weighted-random', picker: byChance }
}

/** Of all, the one with the fewest calls in flight for its weight. For few endpoints and calls that last. */
export function leastConnections(): Balancer {
  return { balancer: 'least-connections', picker: byConnections }
}

/** Of all, the one with the fewest calls in flight; weights decide only between equals. */
export function leastActive(): Balancer {
  return { balancer: 'least-active', picker: byActive }
}

/** Of two drawn by weight, the one that should answer first, by its last answers and what it has to do. */
export function leastResponseTime(): Balancer {
  return { balancer: 'least-response-time', picker: byResponseTime }
}

/** Of two drawn by weight, the one that is less busy with everybody's calls. Servers must say so: `reportLoad: true`. */
export function leastLoad(): Balancer {
  return { balancer: 'least-load', picker: byLoad }
}

export interface ConsistentHashOptions {
  /**
   * Nobody gets more than this times its share of the calls in flight: 1.05 to 10. Default: no bound, and a popular key
   * is one endpoint's own trouble.
   */
  readonly loadMax?: number
}

/** Equal keys go to the same endpoint: `stock.reserve(order, { key: order.userId })`. Without a key, to anyone. */
export function consistentHash(options: ConsistentHashOptions = {}): Balancer {
  requireOptions('options of consistentHash()', options)
  const { loadMax } = options
  if (loadMax !== undefined) requireNumber('loadMax of consistentHash()', loadMax, 1.05, 10)
  const bound = loadMax === undefined ? {} : { loadMax }
  const made = { balancer: 'consistent-hash', ...bound, picker: byKey } as Balancer
  return keepUnknownOptions('consistentHash()', options, hashNames, made)
}

/** The same for addresses as keys: a client's address, of IPv6 its network. Many clients behind one router are one. */
export function ipHash(): Balancer {
  return { balancer: 'ip-hash', picker: byAddress }
}
