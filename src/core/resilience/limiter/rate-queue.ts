/**
 * The calls of a node that wait for its rate store. Only a few batches' worth are given to the store at a time, because its own
 * queue is first in, first out. The rest wait here, where a flood delays neither other limiters nor other keys.
 */
import type { HoldfastNode } from '../../ports/node.ts'
import type { RateAnswer, RateAsk, RateStore } from '../../ports/rate-store.ts'
import { FairQueue } from '../../primitives/calls/fair-queue.ts'
import { takeEqual } from './equal-takes.ts'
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
