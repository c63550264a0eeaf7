/**
 * The open sessions of a node's pools. Each runs one request at a time, and all end with the node.
 */
import { ClosedError } from '../../../errors.ts'
import type { HoldfastNode, Part } from '../../../ports/node.ts'
import { createLifecycle } from '../../../runtime/lifecycle/lifecycle.ts'
import { sleep } from '../../../runtime/sleep.ts'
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
  /** Those with a request or a transaction. */
  const busy = new Set<PoolSession>()
  let onDrained: (() => void) | undefined
  const { running, stopping, signal } = createLifecycle('the node of this pool', {
    async drain(drainMs) {
      if (busy.size === 0) return
      const drained = new AbortController()
      onDrained = () => drained.abort()
      await sleep(node.runtime.timers, drainMs, { signal: drained.signal }).catch(() => {})
    },
    close: () => Promise.all([...sessions].map((session) => session.close())),
  })

  function markIdle(session: PoolSession): void {
    busy.delete(session)
    if (busy.size === 0) onDrained?.()
  }

  function queue(session: PoolSession): SessionQueue {
    const waiting: (() => void)[] = []
    let isRunning = false
    let closed: Promise<void> | undefined
    sessions.add(session)
    return {
      status: () => session.status,
      async run(work) {
        if (isRunning) await new Promise<void>((resolve) => waiting.push(resolve))
        isRunning = true
        try {
          if (closed) throw new ClosedError('the connection is closed')
          if (signal.aborted || !busy.has(session)) stopping.throwIfAborted()
          busy.add(session)
          return await work(session)
        } finally {
          const next = waiting.shift()
          isRunning = next !== undefined
          if (next) next()
          else if (session.status === 'idle') markIdle(session)
        }
      },
      close() {
        closed ??= session.close().finally(() => {
          sessions.delete(session)
          markIdle(session)
        })
        return closed
      },
    }
  }
  return { ...running, queue }
}
