/**
 * A Lamport clock: a cause has a smaller time than its effect (Lamport, 1978). A smaller time proves no cause.
 */

import { requireBigint, requireInteger, requireOptions } from '../../../core/options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../../core/options/option-names.ts'

export interface LamportClock {
  /** Advances the clock for a local event, and returns its time. */
  tick(): bigint
  /**
   * Advances the clock past `time`, and returns the time of the receipt. After a restart, pass the last time that you
   * stored.
   */
  receive(time: bigint): bigint
}

export interface LamportClockOptions {
  /**
   * The lowest ten bits of each time. Clocks with different values never issue the same time. 0 to 1_023.
   * @defaultValue none
   */
  readonly tiebreak?: number
}

const names = optionNames<LamportClockOptions>({ tiebreak: true })

/**
 * Creates a Lamport clock in memory. A cause has a smaller time than its effect, but a smaller time does not prove a
 * cause.
 */
export function lamportClock(options?: LamportClockOptions): LamportClock {
  requireOptions('options of the Lamport clock', options)
  requireKnownOptions('lamportClock()', options, names)
  const { tiebreak } = options ?? {}
  if (tiebreak !== undefined) requireInteger('tiebreak', tiebreak, 0, 1_023)
  const step = tiebreak === undefined ? 1n : 1_024n
  let last = 0n

  function tick(): bigint {
    last = (last / step + 1n) * step + BigInt(tiebreak ?? 0)
    return last
  }
  return {
    tick,
    receive(time) {
      requireBigint('time', time, 0n)
      if (time > last) last = time
      return tick()
    },
  }
}
