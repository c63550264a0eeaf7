/**
 * A vote among independent masters. The same request goes to all of them at once, and the vote ends as soon as the outstanding
 * replies cannot change the result.
 */
import { outcomeOf } from '../../core/errors/errors.ts'
import type { Timers } from '../../core/runtime/clock.ts'

export interface Tally {
  /** The replies of the masters that agreed. `no` has those of the masters that refused. */
  readonly yes: readonly Reply[]
  readonly no: readonly Reply[]
  /** The number of masters that may have agreed: the request was sent, but no reply has arrived. */
  readonly unknown: number
  /** The number of masters that were not reached, and so have done nothing. */
  readonly unreachable: number
}

export interface Reply {
  readonly master: number
  /** How long the lock lives on that master. */
  readonly ms: number
  readonly text: string
}

export interface VoteOptions {
  readonly timers: Timers
  readonly masters: number
  /** A master that has not replied by then counts as unknown. It must be much shorter than the lock's time to live. */
  readonly withinMs: number
  isDecided(tally: Tally): boolean
}

export const quorumOf = (masters: number): number => Math.floor(masters / 2) + 1

/** Whether a quorum has agreed, or cannot be reached even with the unknown votes. */
export function isVoteDecided({ yes, unknown }: Tally, masters: number): boolean {
  return yes.length >= quorumOf(masters) || yes.length + unknown < quorumOf(masters)
}

export function vote(
  { timers, masters, withinMs, isDecided }: VoteOptions,
  send: (master: number) => Promise<unknown>,
): Promise<Tally> {
  return new Promise((resolve) => {
    const yes: Reply[] = []
    const no: Reply[] = []
    let unknown = 0
    let unreachable = 0
    let pending = masters
    // The arrays are copied, so that late replies do not change the result.
    const tally = (): Tally => ({
      yes: [...yes],
      no: [...no],
      unreachable,
      unknown: unknown + pending,
    })
    const timer = timers.schedule(withinMs, () => resolve(tally()))
    const onSettled = (): void => {
      pending -= 1
      const current = tally()
      if (pending > 0 && !isDecided(current)) return
      timer.cancel()
      resolve(current)
    }
    for (let master = 0; master < masters; master += 1) {
      send(master).then(
        (reply) => {
          const [isYes, ms, text = ''] = reply as [number, number, string?]
          const side = isYes === 1 ? yes : no
          side.push({ master, ms, text })
          onSettled()
        },
        (error: unknown) => {
          if (outcomeOf(error) === 'unknown') unknown += 1
          else unreachable += 1
          onSettled()
        },
      )
    }
  })
}
