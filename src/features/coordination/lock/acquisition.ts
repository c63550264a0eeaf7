/**
 * Composes how a definition acquires a key. From the outside in: nested calls, several permits, deadlock detection, and the
 * store. A layer that the definition does not need is left out, and costs nothing.
 */

import type { ClosedError } from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { responseGraceMs } from '../../../core/primitives/lease/wait-queue.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import { Precedence } from './deadlock/precedence.ts'
import { type WatchedUse, withDeadlockDetection } from './deadlock/watched-waits.ts'
import { toStoredKey } from './key-path.ts'
import { type Acquire, createLeaseSource, type LeaseSource } from './lease-source.ts'
import { type LeaseDefinition, requireCapabilities } from './options.ts'
import { withNestedCalls } from './reentrancy/nested-calls.ts'
import { withCount } from './several-leases.ts'

export interface Acquisition extends LeaseSource {
  readonly node: HoldfastNode
  readonly isWatched: boolean
  /** Whether the calls inside a `run` must find its grants. */
  readonly hasFrames: boolean
}

const holdersShownMax = 5
/** It is short, because a crashed holder of a turnstile blocks other waiters for this long. A lost turnstile only restarts the wait. */
const turnstileTtlMs = 3_000

/** @param prefix of the definition's lease names. */
export function createAcquisition(
  node: HoldfastNode,
  definition: LeaseDefinition,
  prefix: string,
): Acquisition {
  const { kind, name, options, capacity = 1, shared } = definition
  const { ttlMs, holdMaxMs, fair, reentrant: isReentrant = false } = options
  const subject = `the ${kind} "${name}"`

  function waitsLong(path: string, waiting: number): void {
    node.runtime.tasks.spawn('lock-wait-long', async () => {
      const holder = await describeHolders(node, path)
      node.observer.event('lockWaitLong', {
        kind,
        name,
        key: path.slice(prefix.length),
        waiting,
        holder,
      })
    })
  }

  const source = createLeaseSource(node, subject, (store) => {
    store.checkDefinition?.(definition)
    requireCapabilities(definition, store.capabilities)
    return {
      ttlMs,
      holdMaxMs,
      fair,
      capacity,
      shared,
      waitsLong,
      lost: (path, { message }) =>
        node.emit('leaseLost', { name, key: path.slice(prefix.length), reason: message }),
    }
  })
  const turnstiles = createLeaseSource(node, subject, ({ capabilities }) => ({
    ttlMs: Math.max(turnstileTtlMs, capabilities.ttlMinMs),
    fair: capabilities.line !== 'none',
  }))
  const isWatched = isReentrant || !definition.isBackground
  const watched = (leases: LeaseSource, use: WatchedUse): Acquire =>
    isWatched
      ? withDeadlockDetection(node, use, new Precedence(node, leases, turnstiles))
      : leases.acquire

  let acquire = watched(source, definition)
  if (capacity > 1) {
    const acquireTurnstile = watched(turnstiles, { options })
    acquire = withCount({ ...source, node, acquire }, (path, wait) =>
      acquireTurnstile(
        `semaphore-gate/${toStoredKey(node.runtime, path.slice(kind.length + 1))}`,
        wait,
      ),
    )
  }

  // Reads always nest: a second read would queue behind a writer that waits for the first.
  const isReader = shared === true
  const canNest = isReentrant || isReader
  return {
    ...source,
    node,
    isWatched,
    acquire: canNest
      ? withNestedCalls({ node, isReader, isReentrant, waitsLong }, acquire)
      : acquire,
    hasFrames: canNest || isWatched,
    async close(reason: ClosedError) {
      await Promise.all([source.close(reason), turnstiles.close(reason)])
    },
  }
}

/** @returns `undefined` if the store does not tell. The waiter reports that outage. */
async function describeHolders(node: HoldfastNode, path: string): Promise<string | undefined> {
  let names: string[] = []
  const reading = node.port('leases').then(async (store) => {
    names = [...new Set((await store.read(path)).map(({ holder }) => holder))]
  })
  await settledWithin(node.runtime.timers, responseGraceMs, reading)
  return names.slice(0, holdersShownMax).join(', ') || undefined
}
