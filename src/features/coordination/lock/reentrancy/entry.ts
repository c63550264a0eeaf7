/**
 * The entries into one held key form a tree. The root has the leases, and each nested call is a child of the `run` around it.
 *
 * An entry acts as a local FIFO lock for its children, so that concurrent nested calls exclude each other as they would in
 * the store. It gives up its own turn when it has been released and has no children left.
 */

import { CancelledError, ClosedError } from '../../../../core/errors/errors.ts'
import type { RenewableLease } from '../../../../core/primitives/lease/types.ts'
import { onAbort } from '../../../../core/runtime/lifecycle/shared-signal.ts'
import { type Grant, leasesOf } from '../lease-source.ts'

export class Entry implements Grant {
  readonly name: string
  readonly token: bigint | undefined
  readonly leases: readonly RenewableLease[]
  readonly grant: Grant
  readonly parent: Entry | undefined
  /** The number of permits: 1 for a lock or a writer, and 0 for a reader. */
  readonly count: number
  /** The children whose turn it is. */
  readonly children: Set<Entry> = new Set()
  /** The children that wait for their turn, each with the function that starts it. */
  readonly waiting: Map<Entry, () => void> = new Map()
  /** It has been returned to a caller that must release it. */
  isAcquired = false
  private usedCount = 0
  private released: Promise<boolean> | undefined
  private controller: AbortController | undefined
  private unsubscribe: (() => void) | undefined

  constructor(grant: Grant, count: number, parent?: Entry) {
    this.name = grant.name
    this.token = grant.token
    this.leases = leasesOf(grant)
    this.grant = grant
    this.count = count
    this.parent = parent
  }

  get isOpen(): boolean {
    return this.released === undefined
  }

  get signal(): AbortSignal {
    if (this.controller === undefined) {
      this.controller = new AbortController()
      if (!this.isOpen || this.grant.signal.aborted) this.abort()
      else this.unsubscribe = onAbort(this.grant.signal, () => this.abort())
    }
    return this.controller.signal
  }

  isHeld(): boolean {
    return this.isOpen && this.grant.isHeld()
  }

  remainingMs(): number {
    return this.isOpen ? this.grant.remainingMs() : 0
  }

  assertHeld(): void {
    if (!this.isOpen) throw this.signal.reason
    this.grant.assertHeld()
  }

  release(): Promise<boolean> {
    if (this.released === undefined) {
      // Set first, because a listener of the signal may call `release` again.
      this.released = Promise.resolve(this.grant.isHeld())
      this.released = this.leaveIfEmpty()
      this.abort()
    }
    return this.released
  }

  async [Symbol.asyncDispose](): Promise<void> {
    // A failure has been reported as `leaseReleaseFailed`.
    await this.release().catch(() => false)
  }

  tryAdmit(child: Entry): boolean {
    if (!this.hasRoomFor(child)) return false
    this.children.add(child)
    this.usedCount += child.count
    return true
  }

  admitWaiting(): void {
    for (const [child, start] of this.waiting) {
      if (!this.tryAdmit(child)) return
      this.waiting.delete(child)
      start()
    }
  }

  private hasRoomFor({ count }: Entry): boolean {
    if (count === 0) return this.usedCount === 0
    const hasReaders = this.children.size > 0 && this.usedCount === 0
    return !hasReaders && this.usedCount + count <= this.count
  }

  /** A child waits only while another has its turn, so an entry without children has no waiters either. */
  private leaveIfEmpty(): Promise<boolean> {
    const { parent, grant } = this
    if (this.children.size > 0) return Promise.resolve(grant.isHeld())
    if (parent === undefined) return grant.release()
    parent.children.delete(this)
    parent.usedCount -= this.count
    parent.admitWaiting()
    return parent.isOpen ? Promise.resolve(grant.isHeld()) : parent.leaveIfEmpty()
  }

  private abort(): void {
    this.unsubscribe?.()
    // Programs may rely on the code `cancelled` of a nested read.
    const Released = this.count === 0 ? CancelledError : ClosedError
    this.controller?.abort(
      this.grant.signal.reason ?? new Released(`the lease of "${this.name}" was released`),
    )
  }
}
