/**
 * Reentrant read locks. A second read lock would queue behind a waiting writer, which waits for the first. So a read lock
 * that is taken inside `read.run` of the same key shares the lease of that call, which lasts until all have released it.
 */
import { CancelledError } from '../../errors.ts'
import { requireFunction } from '../../ports/arguments.ts'
import type { Waiting } from '../../ports/node.ts'
import { asyncContext } from '../../runtime/lifecycle/async-context.ts'
import type { KeyedLeases } from '../lock/keyed-leases.ts'
import { toPermit } from '../lock/permit.ts'
import type { Permit, Rights } from '../lock/types.ts'

interface SharedRead {
  readonly leases: object
  readonly permit: Permit
  holders: number
}

/** The read locks that the current task is inside of. */
const context = asyncContext<readonly SharedRead[]>()
let running = 0

export function withReentrantReads(subject: string, leases: KeyedLeases<Permit>): Rights<Permit> {
  const { rights } = leases
  function findOuterRead(key: string, waitOptions: Waiting | undefined): SharedRead | undefined {
    const outer = context
      .getStore()
      ?.find(
        (read) =>
          read.leases === leases &&
          read.permit.key === key &&
          read.holders > 0 &&
          read.permit.isHeld(),
      )
    if (outer === undefined || !waitOptions?.signal?.aborted) return outer
    throw new CancelledError(`waiting for "${key}" was aborted`, {
      cause: waitOptions.signal.reason,
    })
  }

  return {
    ...rights,
    async acquire(key, waitOptions) {
      const shared = findOuterRead(key, waitOptions)
      return shared === undefined ? rights.acquire(key, waitOptions) : sharePermit(shared)
    },
    async tryAcquire(key, waitOptions) {
      const shared = findOuterRead(key, waitOptions)
      return shared === undefined ? rights.tryAcquire(key, waitOptions) : sharePermit(shared)
    },
    async run(key, work, waitOptions) {
      requireFunction(`work under ${subject}`, work)
      leases.checkWait('run', waitOptions)
      const shared = findOuterRead(key, waitOptions) ?? {
        leases,
        permit: toPermit(key, leases.keep(await leases.take(key, waitOptions))),
        holders: 0,
      }
      const permit = sharePermit(shared)
      const inside = [
        ...(context.getStore() ?? []).filter((read) => read !== shared && read.holders > 0),
        shared,
      ]
      running += 1
      try {
        return await leases.runUnder(permit, () => context.run(inside, () => work(permit), inside))
      } finally {
        running -= 1
        if (running === 0) context.disable()
      }
    },
  }
}

function sharePermit(shared: SharedRead): Permit {
  const { permit } = shared
  let released: Promise<boolean> | undefined
  let controller: AbortController | undefined
  shared.holders += 1

  function release(last: () => Promise<boolean>): Promise<boolean> {
    if (released !== undefined) return released
    shared.holders -= 1
    released = shared.holders === 0 ? last() : Promise.resolve(permit.isHeld())
    abortShare()
    return released
  }
  function abortShare(): void {
    permit.signal.removeEventListener('abort', abortShare)
    controller?.abort(permit.signal.reason ?? new CancelledError('the read lock was released'))
  }

  return {
    key: permit.key,
    get signal() {
      if (controller !== undefined) return controller.signal
      controller = new AbortController()
      if (released !== undefined || permit.signal.aborted) abortShare()
      else permit.signal.addEventListener('abort', abortShare)
      return controller.signal
    },
    isHeld: () => released === undefined && permit.isHeld(),
    remainingMs: () => (released === undefined ? permit.remainingMs() : 0),
    release: () => release(permit.release),
    async [Symbol.asyncDispose]() {
      // A release that failed has gone to its caller.
      if (released === undefined)
        await release(async () => permit[Symbol.asyncDispose]().then(() => true))
    },
  }
}
