/**
 * The open sessions of a node's pools. Each runs one request at a time, and all end with the node.
 */

import { ClosedError } from '../../../../core/errors/errors.ts'
import type { HoldfastNode, Part } from '../../../../core/ports/node.ts'
import { trackCalls } from '../../../../core/runtime/lifecycle/calls/running-calls.ts'
import { createLifecycle } from '../../../../core/runtime/lifecycle/lifecycle.ts'
import type { PoolSession } from './types.ts'

export interface SessionQueue {
  /** Starts the work when all earlier work has ended. */
  run<Result>(work: (session: PoolSession) => Promise<Result>): Promise<Result>
  status(): PoolSession['status']
  /** Does not wait for queued work. */
  close(): Promise<void>
}

export function sessionQueues(node: HoldfastNode, open: () => PoolSession): () => SessionQueue {
  const part = node.part('SQL pools', 'sessions', {}, () => createSessionsPart(node))
  return () => part.queue(open())
}

function createSessionsPart(
  node: HoldfastNode,
): Part & { queue(session: PoolSession): SessionQueue } {
  const sessions = new Set<PoolSession>()
  const calls = trackCalls(node, 'the SQL pool')
  const { running, stopping, signal } = createLifecycle('the node of this pool', {
    drain: calls.drain,
    close: () => Promise.all([...sessions].map((session) => session.close())),
  })

  function queue(session: PoolSession): SessionQueue {
    const waiting: (() => void)[] = []
    let isRunning = false
    let closed: Promise<void> | undefined
    /** Set while the session has a request or a transaction. */
    let endCall: (() => void) | undefined
    function markIdle(): void {
      endCall?.()
      endCall = undefined
    }
    sessions.add(session)
    return {
      status: () => session.status,
      async run(work) {
        if (isRunning) await new Promise<void>((resolve) => waiting.push(resolve))
        isRunning = true
        try {
          if (closed) throw new ClosedError('the connection is closed')
          if (signal.aborted || !endCall) stopping.throwIfAborted()
          endCall ??= calls.begin()
          return await work(session)
        } finally {
          const next = waiting.shift()
          isRunning = next !== undefined
          if (next) next()
          else if (session.status === 'idle') markIdle()
        }
      },
      close() {
        closed ??= session.close().finally(() => {
          sessions.delete(session)
          markIdle()
        })
        return closed
      },
    }
  }
  return { ...running, queue }
}
