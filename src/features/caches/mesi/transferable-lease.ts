/**
 * The lease of the directory, which a process can pass to another without releasing it. The successor renews the same
 * lease, and a renewal that succeeds proves that there was no other directory in between.
 */
import { LeaseLostError } from '../../../core/errors/errors.ts'
import type { Lease, LeaseStore, PlaceInLine } from '../../../core/ports/lease-store.ts'

export interface TransferableLease<State> {
  /** For one `leaseHolder` and one name. */
  readonly store: LeaseStore
  /** The next request renews this lease instead of asking for a new one. */
  inherit(lease: Lease, state: State): void
  /** @returns what came with the lease that is held now, if it was inherited. */
  takeState(): State | undefined
  /** @returns the lease that is held now. It is not released by this process any more. */
  transfer(): Lease | undefined
  /** Until this is called, an inherited lease is left to expire, because the read leases given under it may still run. */
  allowRelease(): void
}

export function createTransferableLease<State>(store: LeaseStore): TransferableLease<State> {
  let offered: { readonly lease: Lease; readonly state: State } | undefined
  let held: { readonly lease: Lease; state?: State | undefined; mayRelease: boolean } | undefined
  let waiter: PlaceInLine | undefined

  const acquire: LeaseStore['acquire'] = async (request) => {
    waiter = request.line
    const inherited = offered
    if (inherited !== undefined) {
      await store.withdraw(request.name, request.attemptId)
      const lease = await store.renew(inherited.lease, request.ttlMs).catch((error: unknown) => {
        if (!(error instanceof LeaseLostError)) throw error
      })
      if (offered === inherited) offered = undefined
      if (lease) {
        held = { lease, state: inherited.state, mayRelease: false }
        return { lease }
      }
    }
    const response = await store.acquire(request)
    if (response.lease) held = { lease: response.lease, mayRelease: true }
    return response
  }

  return {
    store: {
      capabilities: store.capabilities,
      acquire,
      renew: (lease, ttlMs) => store.renew(lease, ttlMs),
      release: async (lease) => (held?.mayRelease ? store.release(lease) : { held: true }),
      withdraw: (name, attemptId) => store.withdraw(name, attemptId),
      read: (name) => store.read(name),
    },
    inherit(lease, state) {
      // A repeated handover has an outdated state.
      if (lease.attemptId === held?.lease.attemptId) return
      offered = { lease, state }
      waiter?.wake()
    },
    takeState() {
      const state = held?.state
      if (held) held.state = undefined
      return state
    },
    transfer() {
      if (held) held.mayRelease = false
      return held?.lease
    },
    allowRelease() {
      if (held) held.mayRelease = true
    },
  }
}
