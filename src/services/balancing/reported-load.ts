/**
 * The load that servers report: the fraction of their concurrency that all clients together use. `serve(…, { reportLoad: true
 * })` publishes it in the metadata of its registration.
 */
import type { Endpoint } from '../endpoint.ts'
import { lookedAt, type Penalty, penalties } from './failure-penalty.ts'
import type { Measure } from './power-of-two.ts'

interface Load extends Penalty {
  /** 0 to 1 and more, some seconds old. */
  reported: number
  /** How many calls at a time it takes. */
  capacity: number
}

/** For servers that report nothing. Only calls in flight count for them. */
const capacityDefault = 256

export const reportedLoad: Measure<Load> = {
  name: 'least-load',
  fresh: () => ({ ...penalties.fresh(), reported: 0, capacity: capacityDefault }),
  finished: penalties.finished,
  listed(own, { metadata }) {
    own.reported = positive(metadata.load) ?? 0
    own.capacity = positive(metadata.capacity) ?? capacityDefault
  },
  // What this client has sent meanwhile may not be in the report yet.
  cost: ({ active, own }) => own.reported + (active + own.penalty) / own.capacity,
  lookedAt,
}

export function loadMetadata(active: number, capacity: number): Endpoint['metadata'] {
  return { load: (active / capacity).toFixed(1), capacity: String(capacity) }
}

function positive(text: string | undefined): number | undefined {
  const value = Number(text)
  return value > 0 && value < 1e9 ? value : undefined
}
