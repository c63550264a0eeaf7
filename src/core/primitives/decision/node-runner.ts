/**
 * The node's decision runner. Sagas, TCC and all other decisions of a process share its timer and its poller.
 */

import { ClosedError } from '../../errors/errors.ts'
import type { HoldfastNode, Part } from '../../ports/node.ts'
import { limitCall } from '../../runtime/lifecycle/calls/call-limit.ts'
import { type KeyOrder, orderByKey } from '../../runtime/lifecycle/calls/key-order.ts'
import { trackCalls } from '../../runtime/lifecycle/calls/running-calls.ts'
import { createLifecycle } from '../../runtime/lifecycle/lifecycle.ts'
import { openOnce } from '../../runtime/lifecycle/open-once.ts'
import { settledWithin } from '../../runtime/sleep.ts'
import type { DecisionRunner } from './decision-runner.ts'
import { PollingRunner } from './polling-runner.ts'

export interface NodeRunner extends Part {
  /** Opens the runner on first use. The features that use it start it. */
  runner(): Promise<DecisionRunner>
  /**
   * Tracks a call that stores a decision. This part stops after the workers, so it admits the calls of the code that they drain.
   * @throws {ClosedError} the node takes no new calls.
   */
  admit<Result>(call: () => Promise<Result>): Promise<Result>
  /** For the calls that begin or cancel one transaction. The key is `name/id`. */
  readonly inOrder: KeyOrder
  /** Whether a call of `inOrder` with this key would wait. */
  hasCallInFlight(key: string): boolean
}

/**
 * Returns the node's one runner of decisions, which polls for due work and takes over from crashed processes. Sagas,
 * TCC and other long-running operations share it.
 */
export function decisionRunnerOf(node: HoldfastNode): NodeRunner {
  return node.part('decisions', 'decisions', {}, () => createRunnerPart(node))
}

export interface RunnerDrain {
  /** The part's `quiesce`. */
  quiesce(): Promise<void>
  drain(runner: DecisionRunner | undefined): Promise<void>
}

/** For a part that drains the runner when it stops. A replaced part must not, because the node still needs the runner. */
export function createRunnerDrain(): RunnerDrain {
  let isReplaced = false
  return {
    async quiesce() {
      isReplaced = true
    },
    drain: (runner) => (isReplaced || runner === undefined ? Promise.resolve() : runner.drain()),
  }
}

function createRunnerPart(node: HoldfastNode): NodeRunner {
  const { runtime, observer } = node
  let current: DecisionRunner | undefined
  let isWindingDown = false
  const runner = openOnce(async () => {
    current = new PollingRunner({ runtime, records: await node.port('records'), observer })
    if (isWindingDown) current.windDown()
    return current
  })
  const calls = trackCalls(node, 'the sender of transactions, webhooks and messages')
  const lifecycle = createLifecycle('the runner of decisions', {
    async drain(drainMs) {
      const drained = runner.settled().then((opened) => opened?.drain())
      await Promise.all([calls.drain(drainMs), settledWithin(runtime.timers, drainMs, drained)])
      await (await runner.settled())?.close(new ClosedError('the node was stopped'))
    },
  })
  const { stopping } = lifecycle
  // A stopped node runs no timers, so a write that waits for its retry would never end.
  const limit = {
    subject: 'a call on a stopped node',
    signal: node.signal,
    outcome: 'unknown',
  } as const
  const inOrder = orderByKey()
  return {
    ...lifecycle.running,
    runner,
    workInFlight: () => current?.running().length ?? 0,
    windDown() {
      isWindingDown = true
      current?.windDown()
    },
    inOrder,
    hasCallInFlight: inOrder.isPending,
    admit: (call) =>
      stopping.aborted
        ? Promise.reject(stopping.reason)
        : limitCall(runtime, limit, () => calls.run(call)),
  }
}
