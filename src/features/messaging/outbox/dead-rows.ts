/**
 * Makes the dead letters of an outbox, and holds their keys.
 *
 * The later rows of a held key become dead letters too, so that the relay does not read them again and again. An operator only
 * moves or deletes rows. The relay notices that the first letter of a key is gone, and moves the others back.
 *
 * A key is part of the stored message, which may be encrypted. So the relay keeps the held keys in memory, and a new relay
 * reads them from the dead letters. Their reasons say which hold a key: those of release 0.6 hold none.
 *
 * A *lane* is a key together with its destination. Its *head* is the dead letter that holds it, and its *followers* are the
 * later rows. For example, rows 4, 7 and 9 have one lane, and the destination rejects row 4 for good:
 * 1. `add` makes row 4 the head. Rows 7 and 9 are then `isBehind`, and `addFollower` moves them to the dead letters.
 * 2. An operator redrives or discards row 4.
 * 3. `refresh` finds that a head is gone, and `#load` moves back every follower that has no head before it.
 *
 * A batch that was read before step 3 may contain row 12 of that lane, but not rows 7 and 9. So each `#load` begins a new
 * *epoch*, and the relay stops sending a batch of an earlier one.
 */
import { errorFields } from '../../../core/errors/describe-error.ts'
import { isHoldfastError } from '../../../core/errors/errors.ts'
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { SqlValue } from '../../../core/runtime/sql.ts'
import { formatReason } from '../dispatch/failure-reason.ts'
import { LocalSemaphore } from '../topic/local-semaphore.ts'
import { moveRow, type OutboxRow, parseRow, selectBySeq, selectDead } from './outbox-table.ts'
import { parseOrderKey } from './stored-message.ts'

export interface KeyedRow extends OutboxRow {
  readonly key?: string | undefined
}

export interface DeadRowsOptions {
  readonly node: HoldfastNode
  readonly name: string
  readonly path: string
  readonly database: Pick<DatabaseStore, 'dialect' | 'run'>
  /** Whether a new dead letter holds its key. */
  readonly holdsKeys: boolean
}

// Both texts are stored formats.
const headSuffix = '\nLater messages of its key wait until it is redriven or discarded.'
const followerReason = 'it waits behind a dead letter of its key'

const heldMax = 100_000
const pageMax = 128
const checkEveryMs = 1_000

const laneOf = (target: string, key: string): string => JSON.stringify([target, key])

export class DeadRows {
  readonly #options: DeadRowsOptions
  /** One change of the dead letters at a time. */
  readonly #mutex = new LocalSemaphore(1)
  /** By `laneOf`: the `seq` of the letter that holds the key. */
  readonly #heads = new Map<string, SqlValue>()
  #isLoaded = false
  /** Grows before rows are moved back. Rows that were read in an earlier epoch could overtake them. */
  #epoch = 0
  #checkAtMs = 0

  constructor(options: DeadRowsOptions) {
    this.#options = options
  }

  get holdsAny(): boolean {
    return this.#heads.size > 0
  }

  /** Another relay may have changed the dead letters. */
  invalidate(): void {
    this.#isLoaded = false
  }

  /**
   * Releases the keys whose letter was redriven or discarded. Call it before reading rows.
   * @returns the epoch of those rows.
   */
  async refresh(): Promise<number> {
    if (this.#isLoaded && !this.#isCheckDue()) return this.#epoch
    return this.#exclusively(async () => {
      if (this.#isLoaded && this.#isCheckDue()) this.#isLoaded = await this.#areHeadsDead()
      if (!this.#isLoaded) await this.#load()
      return this.#epoch
    })
  }

  isCurrent(epoch: number): boolean {
    return epoch === this.#epoch
  }

  /** Whether the row must wait behind a dead letter. */
  isBehind({ seq, target, key }: KeyedRow): boolean {
    const head = key !== undefined && this.holdsAny && this.#heads.get(laneOf(target, key))
    if (!head) return false
    if (Number(seq) === Number(head)) this.#checkAtMs = 0 // it was redriven
    return Number(seq) > Number(head)
  }

  /** Moves a row that `isBehind` to the dead letters, unless its epoch has ended. */
  addFollower(row: KeyedRow, epoch: number): Promise<void> {
    return this.#exclusively(async () => {
      if (this.isCurrent(epoch)) await this.#move(row, followerReason)
    })
  }

  /** Without room for its key, a row must stay in the outbox. */
  hasRoomFor({ key }: KeyedRow): boolean {
    return key === undefined || this.#heads.size < heldMax
  }

  async add(row: KeyedRow, error: unknown): Promise<void> {
    const { node, name, holdsKeys } = this.#options
    const { seq, target, id, key } = row
    // The queue has the first message with this id. As after a refused `send`, the key goes on.
    const isReused = isHoldfastError(error) && error.code === 'id-reused'
    const isHead = holdsKeys && key !== undefined && !isReused
    await this.#exclusively(async () => {
      // The key is held before the move, because a move that throws may still have taken effect.
      if (isHead) this.#heads.set(laneOf(target, key), seq)
      await this.#move(row, formatReason(error) + (isHead ? headSuffix : ''))
    })
    const fields = { outbox: name, to: target, id, ...(isHead && { followers: 'wait' }) }
    node.observer.event('outboxMessageParked', { ...fields, ...errorFields(error) })
  }

  async #exclusively<Result>(work: () => Promise<Result>): Promise<Result> {
    await this.#mutex.acquire()
    try {
      return await work()
    } finally {
      this.#mutex.release()
    }
  }

  async #move(row: OutboxRow, reason: string): Promise<void> {
    const { node, path, database } = this.#options
    const stored = node.encryption.encrypt(reason, ['reason', path])
    await database.run(moveRow(database.dialect, path, `${path}.dead`, row, stored))
  }

  #isCheckDue(): boolean {
    return this.holdsAny && this.#options.node.runtime.clock.monotonicMs() >= this.#checkAtMs
  }

  async #areHeadsDead(): Promise<boolean> {
    const { node, path, database } = this.#options
    const { clock } = node.runtime
    const startMs = clock.monotonicMs()
    const seqs = [...this.#heads.values()]
    while (seqs.length > 0) {
      const page = seqs.splice(-pageMax)
      const { rows } = await database.run(selectBySeq(`${path}.dead`, page, 'seq'))
      if (rows.length < page.length) return false
    }
    const nowMs = clock.monotonicMs()
    // With many held keys the check is slow, so the interval grows to keep it below a tenth of the time.
    this.#checkAtMs = nowMs + Math.max(checkEveryMs, 10 * (nowMs - startMs))
    return true
  }

  /** Rebuilds `#heads` from the dead letters in the order of `seq`, in which a head comes before its followers. */
  async #load(): Promise<void> {
    const { path, database } = this.#options
    const moveBack = (row: OutboxRow) =>
      database.run(moveRow(database.dialect, `${path}.dead`, path, row, null))
    this.#epoch += 1
    this.#heads.clear()
    for (let after: SqlValue | undefined = 0; after !== undefined;) {
      const rows: OutboxRow[] = (await database.run(selectDead(path, after, pageMax))).rows.map(
        parseRow,
      )
      const released: OutboxRow[] = []
      for (const row of rows) {
        const letter = this.#readLetter(row)
        if (letter === undefined || this.#heads.has(letter.lane)) continue
        if (letter.isHead) this.#heads.set(letter.lane, row.seq)
        else released.push(row)
      }
      await Promise.all(released.map(moveBack))
      after = rows[pageMax - 1]?.seq
    }
    this.#isLoaded = true
  }

  /** @returns `undefined` if the letter neither holds a key nor waits for one. */
  #readLetter(row: OutboxRow): { readonly lane: string; readonly isHead: boolean } | undefined {
    const { node, name, path } = this.#options
    const { target, id } = row
    try {
      const reason = node.encryption.decrypt(row.reason ?? '', ['reason', path])
      const isHead = reason.endsWith(headSuffix)
      if (!isHead && reason !== followerReason) return undefined
      const message = node.encryption.decrypt(row.message, ['outbox', name, target, id])
      return { lane: laneOf(target, parseOrderKey(message) as string), isHead }
    } catch {
      // It is damaged, or under a retired secret. Its key is unknown, and it must not stop all keys.
      return undefined
    }
  }
}
