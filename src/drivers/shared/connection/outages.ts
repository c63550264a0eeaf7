/**
 * Outage reporting for the background work of an open driver.
 */
import {
  type Outage,
  type OutageContext,
  trackOutage,
} from '../../../core/runtime/lifecycle/outage.ts'

/**
 * Returns the outage tracker of a task, such as `the sweep of expired records in Postgres`. Each name has one tracker. After
 * the driver has closed, it returns one that reports nothing.
 */
export type Outages = (task: string) => Outage

export interface DriverOutages {
  readonly outages: Outages
  /** Call this first when the driver closes, so that interrupted calls are not reported as an outage. */
  close(): void
}

export function driverOutages(context: OutageContext): DriverOutages {
  const trackers = new Map<string, Outage>()
  const closed = new AbortController()
  return {
    outages(task) {
      if (closed.signal.aborted) return ignored
      const tracker = trackers.get(task) ?? trackOutage(context, { task, signal: closed.signal })
      trackers.set(task, tracker)
      return tracker
    },
    close: () => closed.abort(),
  }
}

const ignored: Outage = {
  isFailing: false,
  failed() {},
  recovered() {},
  watch: (call) => call,
  track: (call) => call,
}

/** For a connection outside a node, whose caller sees every failure. */
export const unreported: Outages = () => ignored

/**
 * Reports the outcome of a background sweep.
 * @returns `undefined` if it failed.
 */
export async function reportSweep<Result>(
  outage: Outage,
  sweep: Promise<Result>,
): Promise<Result | undefined> {
  try {
    const result = await sweep
    outage.recovered()
    return result
  } catch (error) {
    outage.failed(error)
    return undefined
  }
}
