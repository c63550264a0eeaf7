/**
 * Receives the work in flight that the nodes in one replica report. A replica can have several, as in a Node cluster.
 */
import type { Runtime } from '../../../core/runtime/runtime.ts'

export interface WorkReports {
  /** The UDP port on loopback. */
  readonly port: number
  /** `undefined` if no node reports: the program has none, or its event loop is blocked. */
  inFlight(): number | undefined
  close(): Promise<void>
}

/** The report of a process that has ended does not count for longer than this. */
const freshMs = 3_000
const sendersMax = 1_000

export async function receiveWorkReports({ network, clock }: Runtime): Promise<WorkReports> {
  const bySender = new Map<string, { readonly count: number; readonly atMs: number }>()
  const socket = await network.bind('127.0.0.1:0', ({ bytes, source }) => {
    const text = new TextDecoder().decode(bytes)
    if (!/^\d{1,9}$/.test(text) || (bySender.size >= sendersMax && !bySender.has(source))) return
    bySender.set(source, { count: Number(text), atMs: clock.monotonicMs() })
  })
  return {
    port: Number(socket.address.split(':').at(-1)),
    inFlight() {
      let total: number | undefined
      for (const [sender, { count, atMs }] of bySender) {
        if (clock.monotonicMs() - atMs > freshMs) bySender.delete(sender)
        else total = (total ?? 0) + count
      }
      return total
    },
    close: () => socket.close(),
  }
}
