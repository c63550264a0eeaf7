/**
 * A candidate campaigns for leadership, runs the leader's work while it leads, and then campaigns again.
 */

import { errorFields } from '../../../core/errors/describe-error.ts'
import { CapabilityMissingError, ClosedError } from '../../../core/errors/errors.ts'
import type { HoldfastNode, Part } from '../../../core/ports/node.ts'
import {
  type HeldLease,
  type LeaseHolder,
  leaseHolder,
} from '../../../core/primitives/lease/lease-holder.ts'
import { nodeSession } from '../../../core/primitives/registration/node-session.ts'
import { backoffMs } from '../../../core/runtime/backoff.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { anySignal } from '../../../core/runtime/lifecycle/shared-signal.ts'
import { settledWithin, sleep } from '../../../core/runtime/sleep.ts'
import { type Held, toHeldLock } from '../lock/held.ts'

export interface CandidateOptions {
  readonly name: string
  /** Where leaders register; without its last slash, the name of the lease. */
  readonly prefix: string
  readonly ttlMs: number
  readonly work: (held: Held) => unknown
}

/** The backoff after a short term gives other processes a chance, and prevents a hot loop of elections. */
const backoff = { baseMs: 100, capMs: 10_000, jitter: 'equal' } as const
/** A term below this length counts as short. */
const termMsMin = 1_000
/** A store without a wait queue cannot hand over, so a former leader lets the others poll it first. */
const pollTurnMs = 1_500

export interface Candidate extends Part {
  /** Aborts the work of this term; the process stands again. @returns `false` if it does not lead with this token. */
  resign(token: string): boolean
}

export function createCandidate(node: HoldfastNode, options: CandidateOptions): Candidate {
  const { name, prefix, ttlMs, work } = options
  const { runtime, observer } = node
  const { clock, timers, tasks, random } = runtime
  const session = nodeSession(node, ttlMs)
  const lifecycle = createLifecycle(`the candidate for "${name}"`, {
    async drain(drainMs, reason) {
      if (campaigning) await settledWithin(timers, drainMs, campaigning)
      // Release the lease even if the work ignores its aborted signal.
      await leases?.close(reason as ClosedError)
    },
  })
  /** Aborts the work, before another candidate acquires the name. */
  const resigning = lifecycle.stopping
  let leases: LeaseHolder | undefined
  let campaigning: Promise<void> | undefined

  let term: { readonly token: string; readonly ending: AbortController } | undefined

  async function lead(lease: HeldLease): Promise<void> {
    const token = String(lease.token)
    const { machine, process } = runtime.identity
    const value = JSON.stringify({ format: 1, holder: `${machine}/${process}` })
    const entry = session.register({ prefix, name: token, value })
    observer.event('leaderElected', { name, token })
    term = { token, ending: new AbortController() }
    const signal = anySignal([lease.signal, resigning, term.ending.signal])
    try {
      const held = withSignal(toHeldLock(node, name, lease), signal)
      // In a task of its own, so that an async context which one term enters does not reach the next.
      await Promise.resolve(held).then(work)
    } catch (error) {
      // Work that throws because it was aborted has not failed.
      if (lease.isHeld() && !signal.aborted) {
        observer.event('leaderFailed', { name, ...errorFields(error) })
      }
    } finally {
      term = undefined
      tasks.spawn('leader-leaves', async () => void (await entry.leave().catch(() => false)))
      await lease[Symbol.asyncDispose]()
      observer.event('leaderResigned', { name, token })
    }
  }

  async function campaign(holder: LeaseHolder, pauseMsMin: number): Promise<void> {
    const signal = resigning
    for (let shortTerms = 0; !signal.aborted;) {
      try {
        const lease = await holder.acquire(prefix.slice(0, -1), { signal })
        const sinceMs = clock.monotonicMs()
        await lead(lease)
        shortTerms = clock.monotonicMs() - sinceMs < termMsMin ? shortTerms + 1 : 0
      } catch (error) {
        if (signal.aborted) return
        shortTerms += 1
        observer.event('candidacyFailed', { name, ...errorFields(error) })
      }
      const delayMs = shortTerms && backoffMs(backoff, random, 'election-pause', shortTerms)
      const pauseMs = Math.max(delayMs, pauseMsMin)
      if (pauseMs === 0) continue
      await sleep(timers, pauseMs, { signal, background: true }).catch(() => {})
    }
  }

  return {
    role: 'source',
    ...lifecycle.running,
    resign(token) {
      if (term?.token !== token) return false
      term.ending.abort(new ClosedError(`an operator asked the leader of "${name}" to resign`))
      return true
    },
    async start() {
      const store = await node.port('leases')
      if (resigning.aborted || campaigning) return
      if (store.capabilities.fencing === 'none') throw noTokensError(name)
      const holder = leaseHolder(runtime, store, {
        ttlMs,
        observer,
        subject: `the election "${name}"`,
        lost: (_, { message }) => node.emit('leaseLost', { name, key: name, reason: message }),
      })
      leases = holder
      const pauseMsMin = store.capabilities.line === 'none' ? pollTurnMs : 0
      campaigning = new Promise((resolve) => {
        tasks.spawn('election', () => campaign(holder, pauseMsMin).finally(resolve))
      })
    },
  }
}

const noTokensError = (name: string): Error =>
  new CapabilityMissingError(
    `the election "${name}" needs tokens to order its leaders, and this engine has none (fencing: none); choose another engine for leases`,
  )

/** Wraps a held lease so that it ends as soon as the process resigns. */
function withSignal(held: Held, signal: AbortSignal): Held {
  const { key, token, fence, release } = held
  return {
    key,
    token,
    signal,
    fence,
    release,
    isHeld: () => !signal.aborted && held.isHeld(),
    remainingMs: () => (signal.aborted ? 0 : held.remainingMs()),
    reenter: () => withSignal(held.reenter(), signal),
    [Symbol.asyncDispose]: () => held[Symbol.asyncDispose](),
  }
}
