/**
 * The load that servers report: the fraction of their concurrency that all clients together use. `serve(…, { reportLoad: true
 * })` publishes it in the metadata of its registration.
 */
import type { Endpoint } from '../endpoint.ts'
import { decayPenalty, type Penalty, penalties } from './failure-penalty.ts'
import type { CostModel } from './power-of-two.ts'

interface Load extends Penalty {
  /** 0 to 1 and more, some seconds old. */
  reported: number
  /** How many calls at a time it takes. */
  capacity: number
}

/** For servers that report nothing. Only calls in flight count for them. */
const capacityDefault = 256

export const reportedLoad: CostModel<Load> = {
  name: 'least-load',
  create: () => ({ ...penalties.create(), reported: 0, capacity: capacityDefault }),
  onFinished: penalties.onFinished,
  onListed(state, { metadata }) {
    state.reported = parsePositive(metadata.load) ?? 0
    state.capacity = parsePositive(metadata.capacity) ?? capacityDefault
  },
  // What this client has sent meanwhile may not be in the report yet.
  cost: ({ active, state }) => state.reported + (active + state.penalty) / state.capacity,
  onCompared: decayPenalty,
}

export function loadMetadata(active: number, capacity: number): Endpoint['metadata'] {
  return { load: (active / capacity).toFixed(1), capacity: String(capacity) }
}

function parsePositive(text: string | undefined): number | undefined {
  const value = Number(text)
  return value > 0 && value < 1e9 ? value : undefined
}
