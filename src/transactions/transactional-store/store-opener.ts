/**
 * The copy of a store in memory. It is recovered at the first use, and whenever it is out of date.
 */
import type { HoldfastNode } from '../../ports/node.ts'
import { createLogReservation } from './log-reservation.ts'
import { type LogContext, recover, throwNotCommitted } from './redo-log.ts'
import type { ConcurrencyControl } from './scheduler.ts'
import type { OpenStore } from './store-attempt.ts'

export interface StoreOpener {
  /** How often a recovery has begun. */
  readonly openings: number
  opened(): OpenStore | Promise<OpenStore>
  /** Asks other processes to wait until the next commit of this one, or `release`. */
  reserve(forMs: number, isWanted: () => boolean): Promise<void>
  release(): Promise<void>
}

export function createStoreOpener(
  node: HoldfastNode,
  name: string,
  control: ConcurrencyControl,
  stopped: AbortSignal,
): StoreOpener {
  const { runtime } = node
  const reservation = createLogReservation(runtime.random.id('store-process'), stopped)
  const getContext = async (): Promise<LogContext> => ({
    runtime,
    records: await node.port('records'),
    name,
  })
  let current: OpenStore | undefined
  let opening: Promise<OpenStore> | undefined
  let openings = 0

  async function open(): Promise<OpenStore> {
    openings += 1
    await reservation.wait(await getContext())
    const { table, log } = await recover(await getContext())
    current = { table, log, scheduler: control.scheduler(table) }
    return current
  }

  return {
    get openings() {
      return openings
    },
    opened() {
      if (current?.log.isBroken === false) return current
      opening ??= open()
        .catch(throwNotCommitted)
        .finally(() => {
          opening = undefined
        })
      return opening
    },
    async reserve(forMs, isWanted) {
      await reservation.reserve(await getContext(), forMs, isWanted).catch(throwNotCommitted)
      current = undefined
    },
    // If it fails, the reservation expires.
    release: async () => reservation.release(await getContext()),
  }
}
