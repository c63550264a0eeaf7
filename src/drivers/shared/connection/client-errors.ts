/**
 * The `error` events of a client. Node ends the process for one that has no listener, and pools and Redis clients emit
 * them whenever their server restarts. The listener stays for the life of the client, because connections that Holdfast
 * has used stay in a pool after the node has stopped.
 */

import type { Outage } from '../../../core/runtime/lifecycle/outage.ts'
import { processWide } from '../../../core/runtime/modules/process-wide.ts'

interface Emitter {
  on?(event: string, listener: (error: unknown) => void): unknown
  listenerCount?(event: string): number
}

/** Reports to this outage until the returned function is called. */
export type ReportErrors = (outage: Outage) => () => void

const guarded = processWide('client-errors.guarded', () => new WeakMap<object, Set<Outage>>())

/**
 * Errors are reported only if the user has no listener of their own.
 * @param recoveryEvent the event that shows a working connection.
 */
export function guardClient(client: object, recoveryEvent: string): ReportErrors {
  const outages = guarded.get(client) ?? new Set<Outage>()
  if (!guarded.has(client)) {
    guarded.set(client, outages)
    const emitter: Emitter = client
    emitter.on?.('error', (error) => {
      if ((emitter.listenerCount?.('error') ?? 1) > 1) return
      for (const outage of outages) outage.failed(error)
    })
    emitter.on?.(recoveryEvent, (connection) => {
      guardHandover(connection)
      for (const outage of outages) outage.recovered()
    })
  }
  return (outage) => {
    outages.add(outage)
    return () => void outages.delete(outage)
  }
}

const handedOver = new WeakSet<object>()
const ignore = (): void => {}

/**
 * A pool of pg removes its own listener from a new connection before the caller can add one. If the server ends the connection
 * in the packet that completes the login, that error would end the process. The caller's first statement reports the loss.
 */
function guardHandover(connection: unknown): void {
  if (typeof connection !== 'object' || connection === null || handedOver.has(connection)) return
  handedOver.add(connection)
  const emitter: Emitter & { off?(event: string, listener: () => void): unknown } = connection
  emitter.on?.('error', ignore)
  void Promise.resolve().then(() => emitter.off?.('error', ignore))
}
