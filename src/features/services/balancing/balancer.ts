/**
 * Load balancers as plain values. They take no node, so the client that uses one supplies randomness, a clock and its
 * endpoints.
 */

import { requireNumber, requireOptions } from '../../../core/options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../../core/options/option-names.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { networkOf } from '../http/client-address.ts'
import { fewestCallsPicker } from './fewest-calls.ts'
import { keyedPicker } from './keyed.ts'
import type { Picker } from './picker.ts'
import { callsInFlight, powerOfTwoPicker } from './power-of-two.ts'
import { reportedLoad } from './reported-load.ts'
import { responseTime } from './response-time.ts'
import { roundRobinPicker } from './round-robin.ts'
import { smoothWeightedPicker } from './smooth-weighted.ts'
import { weightedRandomPicker } from './weighted-random.ts'

const hashNames = optionNames<ConsistentHashOptions>({ loadMax: true })

/** A load balancing algorithm, for the `balancer` option of `upstream`, `client` and a gateway route. */
export interface Balancer {
  /** The name shown in the console, such as `power-of-two`. */
  readonly balancer: string
  /** Creates the state of one client. It sees only that client's endpoints and calls. */
  picker(runtime: Pick<Runtime, 'random' | 'clock'>): Picker
}

type PickerFactory = Balancer['picker']

// The factories are constants, so that two definitions with the same balancer have equal options.
const byCallsInFlight: PickerFactory = ({ random }) => powerOfTwoPicker(random, callsInFlight)
const byRoundRobin: PickerFactory = ({ random }) => roundRobinPicker(random)
const bySmoothWeight: PickerFactory = ({ random }) => smoothWeightedPicker(random)
const byRandom: PickerFactory = ({ random }) => weightedRandomPicker(random)
const byConnections: PickerFactory = ({ random }) =>
  fewestCallsPicker(random, { name: 'least-connections', byWeight: true })
const byActive: PickerFactory = ({ random }) =>
  fewestCallsPicker(random, { name: 'least-active', byWeight: false })
const byResponseTime: PickerFactory = ({ random, clock }) =>
  powerOfTwoPicker(random, responseTime(clock))
const byLoad: PickerFactory = ({ random }) => powerOfTwoPicker(random, reportedLoad)
const byAddress: PickerFactory = ({ random }) =>
  keyedPicker(random, { name: 'ip-hash', keyOf: networkOf })
function byKey(this: ConsistentHashOptions, { random }: Parameters<PickerFactory>[0]): Picker {
  const { loadMax } = this
  return keyedPicker(random, { name: 'consistent-hash', loadMax, keyOf: (key) => key })
}

/**
 * Power of two choices, the default balancer: draws two endpoints by weight and picks the one with fewer of this
 * client's calls in flight. It suits calls that differ in cost and servers that differ in speed.
 */
export function powerOfTwo(): Balancer {
  return { balancer: 'power-of-two', picker: byCallsInFlight }
}

/**
 * Round robin: picks each endpoint in turn, ignoring load and any weight above 0. It suits uniform calls on uniform
 * servers.
 */
export function roundRobin(): Balancer {
  return { balancer: 'round-robin', picker: byRoundRobin }
}

/** Smooth weighted round robin: interleaves the endpoints in exact proportion to their weights. */
export function smoothWeighted(): Balancer {
  return { balancer: 'smooth-weighted', picker: bySmoothWeight }
}

/** Picks an endpoint at random, in proportion to the weights. */
export function weightedRandom(): Balancer {
  return { balancer: 'weighted-random', picker: byRandom }
}

/** Picks the endpoint with the fewest calls in flight relative to its weight. It suits long calls on few endpoints. */
export function leastConnections(): Balancer {
  return { balancer: 'least-connections', picker: byConnections }
}

/** Picks the endpoint with the fewest calls in flight. Weights only break ties. */
export function leastActive(): Balancer {
  return { balancer: 'least-active', picker: byActive }
}

/** Draws two endpoints by weight and picks the one with the lower recent latency (peak EWMA) times calls in flight. */
export function leastResponseTime(): Balancer {
  return { balancer: 'least-response-time', picker: byResponseTime }
}

/** Draws two endpoints by weight and picks the one that reports less load. Servers need `reportLoad: true`. */
export function leastLoad(): Balancer {
  return { balancer: 'least-load', picker: byLoad }
}

export interface ConsistentHashOptions {
  /**
   * Bounded load: no endpoint gets more than this multiple of its share of the calls in flight, and the excess goes to
   * the next endpoint on the ring. 1.05 to 10.
   * @defaultValue no bound
   */
  readonly loadMax?: number
}

/**
 * Sends calls with equal `key` options to the same endpoint. When an endpoint joins or leaves, only its share of the
 * keys moves. A call without a key goes to a random endpoint.
 */
export function consistentHash(options: ConsistentHashOptions = {}): Balancer {
  requireOptions('options of consistentHash()', options)
  const { loadMax } = options
  if (loadMax !== undefined) requireNumber('loadMax of consistentHash()', loadMax, 1.05, 10)
  const bound = loadMax === undefined ? {} : { loadMax }
  requireKnownOptions('consistentHash()', options, hashNames)
  return { balancer: 'consistent-hash', ...bound, picker: byKey } as Balancer
}

/** Consistent hashing for keys that are IP addresses. An IPv6 address counts as its /64 network. */
export function ipHash(): Balancer {
  return { balancer: 'ip-hash', picker: byAddress }
}
