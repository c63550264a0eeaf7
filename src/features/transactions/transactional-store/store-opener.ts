/**
 * The copy of a store in memory. It is recovered at the first use, and whenever it is out of date.
 */

import { isHoldfastError } from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { createLogReservation } from './log-reservation.ts'
import { type LogContext, recover, throwNotCommitted } from './redo-log.ts'
import type { ConcurrencyControl } from './scheduler.ts'
import type { OpenStore } from './store-attempt.ts'

export interface StoreOpener {
  /** How often a recovery has begun. */
  readonly openings: number
  /** Waits out an outage, until `interrupted` rejects. */
  opened(interrupted: Promise<never>): Promise<OpenStore>
  /** Asks other processes to wait until the next commit of this one, or `release`. */
  reserve(forMs: number, isWanted: () => boolean): Promise<void>
  release(): Promise<void>
}

const retryMs = 250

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
  const outage = trackOutage(node, { task: `recovery of store "${name}"`, signal: stopped })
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

  function currentOrOpening(): OpenStore | Promise<OpenStore> {
    if (current?.log.isBroken === false) return current
    opening ??= open()
      .catch(throwNotCommitted)
      .finally(() => {
        opening = undefined
      })
    return opening
  }

  return {
    get openings() {
      return openings
    },
    async opened(interrupted) {
      for (;;) {
        try {
          const store = await Promise.race([interrupted, currentOrOpening()])
          outage.recovered()
          return store
        } catch (error) {
          if (!isHoldfastError(error) || error.code !== 'unavailable') throw error
          outage.failed(error, { retryMs })
          await Promise.race([interrupted, sleep(runtime.timers, retryMs)])
        }
      }
    },
    async reserve(forMs, isWanted) {
      await reservation.reserve(await getContext(), forMs, isWanted).catch(throwNotCommitted)
      current = undefined
    },
    // If it fails, the reservation expires.
    release: async () => reservation.release(await getContext()),
  }
}
