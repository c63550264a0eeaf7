/**
 * Outage reporting for the background work of an open driver.
 */
import { type Outage, type OutageContext, outage } from '../../../runtime/lifecycle/outage.ts'

/**
 * Gives the outage of a task, the same one for the same name: `the sweep of expired records in Postgres`. After the driver
 * has closed, it gives one that never fails.
 */
export type Outages = (task: string) => Outage

export interface DriverOutages {
  readonly outages: Outages
  /** Call it first when the driver closes: calls that are cut off then are no outage. */
  close(): void
}

export function driverOutages(context: OutageContext): DriverOutages {
  const known = new Map<string, Outage>()
  const closed = new AbortController()
  return {
    outages(task) {
      if (closed.signal.aborted) return ignored
      const found = known.get(task) ?? outage(context, { task, signal: closed.signal })
      known.set(task, found)
      return found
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

/** For a sweep, which nobody awaits. @returns `undefined` if it failed. */
export async function swept<Result>(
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
