/**
 * The calls of a node that wait for its rate store. Only a few batches' worth are given to the store at a time, because its own
 * queue is first in, first out. The rest wait here, where a flood delays neither other limiters nor other keys.
 *
 * A call passes two stages. `KeyTurns` keeps it behind the earlier changes of its keys. It then waits in a `FairQueue`, where
 * each limiter has a lane, and so has each hot key. Equal takes of a hot key wait as one group, which `takeEqual` decides
 * together.
 */
import type { HoldfastNode } from '../../ports/node.ts'
import type { RateAnswer, RateAsk, RateStore } from '../../ports/rate-store.ts'
import { FairQueue } from '../../primitives/calls/fair-queue.ts'
import { KeyTurns } from './key-turns.ts'

/** Why the store has not decided a call: it is silent, it reports an overload, or the call has waited too long in this process. */
export type Undecided = 'away' | 'overloaded' | 'shed'

/** Sends a request within the time limit, unless the store has failed while the call waited. It rejects, and never throws. */
export type Attempt = <Result>(request: () => Promise<Result>) => Promise<Result | Undecided>

export interface QueuedTake {
  readonly store: RateStore
  readonly requests: readonly RateAsk[]
  readonly attempt: Attempt
  /** How long it may wait here. */
  readonly waitMs: number
}

export interface RateQueue {
  take(take: QueuedTake): Promise<RateAnswer | Undecided>
  /** @param owner the calls of one owner share a turn, unless their key is hot. */
  hit<Result>(owner: string, key: string, send: () => Promise<Result>): Promise<Result | 'shed'>
  change<Result>(key: string, send: () => Promise<Result>): Promise<Result>
  close(): void
}

interface Call {
  start(): Promise<unknown>
  shed(): void
}

type Respond = (answer: RateAnswer | Undecided | Promise<never>) => void

export const queuedMsMax = 5_000
/** A key with more takes under way gets a turn of its own. */
const hotAbove = 32

export function createRateQueue(node: HoldfastNode): RateQueue {
  const { clock } = node.runtime
  const turns = new KeyTurns(clock)
  /** The callers of each waiting take. An equal take joins them, and needs no place in the queue. */
  const groups = new Map<string, Respond[]>()
  const queue: FairQueue<Call> = new FairQueue(node, {
    name: 'rates',
    concurrency: 1_000,
    keyConcurrency: 400,
    waitingMax: 50_000,
    isOrdered: true,
    start(ticket) {
      const leave = (): void => queue.leave(ticket)
      ticket.item.start().then(leave, leave)
    },
    shed: ({ item }) => item.shed(),
  })

  const isHot = ({ key }: { readonly key: string }): boolean => turns.takesOf(key) > hotAbove

  function offerTake({ store, requests, attempt, waitMs }: QueuedTake, respond: Respond): void {
    const hotKey = requests.find(isHot)?.key
    let group = hotKey === undefined ? undefined : JSON.stringify(requests)
    const equalTakes = group === undefined ? undefined : groups.get(group)
    if (equalTakes !== undefined) {
      equalTakes.push(respond)
      return
    }
    const callers = [respond]
    function respondToAll(answers: RateAnswer | RateAnswer[] | Undecided | Promise<never>): void {
      for (const [index, caller] of callers.entries())
        caller(Array.isArray(answers) ? (answers[index] as RateAnswer) : answers)
    }
    /** Once the call has started or was shed, later takes must form a new group. */
    function closeGroup(): void {
      if (group !== undefined) groups.delete(group)
      group = undefined
    }
    const call: Call = {
      start() {
        closeGroup()
        return attempt<RateAnswer | RateAnswer[]>(() =>
          callers.length === 1 ? store.take(requests) : takeEqual(store, requests, callers.length),
        ).then(respondToAll, (error: unknown) => respondToAll(Promise.reject(error)))
      },
      shed() {
        closeGroup()
        respondToAll('shed')
      },
    }
    const key = hotKey ?? limiterOf(requests[0] as RateAsk)
    queue.offer(call, { key, deadlineMs: clock.monotonicMs() + waitMs })
    // `offer` has cleared `group` if the call did not have to wait.
    if (group !== undefined) groups.set(group, callers)
  }

  return {
    take: (take) =>
      new Promise((resolve) => {
        turns.take(take.requests, (end) =>
          offerTake(take, (answer) => {
            resolve(answer)
            end()
          }),
        )
      }),
    hit: (owner, key, send) =>
      new Promise((resolve) => {
        turns.take([{ key }], (end) => {
          const call: Call = {
            start() {
              const sent = send()
              resolve(sent)
              // The store keeps the requests of a counter in order, so a change need not wait for the answer.
              end()
              return sent
            },
            shed() {
              resolve('shed')
              end()
            },
          }
          const deadlineMs = clock.monotonicMs() + queuedMsMax
          queue.offer(call, { key: isHot({ key }) ? key : owner, deadlineMs })
        })
      }),
    change: (key, send) => new Promise((resolve) => turns.change(key, () => resolve(send()))),
    close: () => queue.close(),
  }
}

/** A key begins with the escaped name of its limiter. */
const limiterOf = ({ key }: RateAsk): string => key.slice(0, key.indexOf('/'))

/**
 * Decides any number of equal takes in one round trip, so that a flood on one key costs the store almost nothing.
 *
 * The callers are split into shares that halve, such as 50, 25, 13, 6, 3, 2 and 1 for a capacity of 100, and each share is one
 * request with the sum of their costs. In that order, the shares that are granted add up to exactly what the limit has left. A
 * last request for a single caller gets the refusal that holds for all the others.
 * @returns an answer for each caller, with the allowed ones first.
 */
async function takeEqual(
  store: RateStore,
  requests: readonly RateAsk[],
  callers: number,
): Promise<RateAnswer[]> {
  const fitting = requests.map(({ algorithm, count, burst = count, cost }) =>
    Math.floor((algorithm === 'bucket' ? burst : count) / cost),
  )
  const answers: RateAnswer[] = []
  while (answers.length < callers) {
    const shares = [...halves(Math.min(callers - answers.length - 1, ...fitting)), 1]
    const results = await Promise.all(
      shares.map((share) =>
        store.take(requests.map((ask) => ({ ...ask, cost: ask.cost * share }))),
      ),
    )
    for (const [index, result] of results.entries()) {
      if (!result.allowed) continue
      for (let later = (shares[index] as number) - 1; later >= 0; later -= 1) {
        const limits = result.limits.map((left, place) => {
          return { ...left, remaining: left.remaining + later * (requests[place] as RateAsk).cost }
        })
        answers.push({ allowed: true, limits })
      }
    }
    const last = results.at(-1) as RateAnswer
    while (!last.allowed && answers.length < callers) answers.push(last)
  }
  return answers
}

function halves(total: number): number[] {
  const share = Math.ceil(total / 2)
  return total === 0 ? [] : [share, ...halves(total - share)]
}
