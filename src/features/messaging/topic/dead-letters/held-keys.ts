/**
 * The keys of a consumer group that have a message in the group's queue. Later messages of such a key must follow it there.
 *
 * Each of these messages takes the next turn of its key. A record holds the last turn that was taken, and the last that was
 * finished. The owner of the partition writes the first, and the consumers of the queue write the second.
 */
import type { StoredEntry } from '../../../../core/ports/log-store.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { updateRecord } from '../update-record.ts'

export interface Turn {
  /** `PARTITION/DIGEST`. */
  readonly key: string
  readonly number: number
}

/** The format of what is stored. */
export interface KeyState {
  readonly v: 1
  /** The last turn that was taken. */
  readonly last: number
  /** The last turn that was finished. The key is held while this is below `last`. */
  readonly done: number
  /** Of the message with the last turn, which keeps that turn if it is read again. */
  readonly position: string
  /** When the first message was appended since which the key is held. */
  readonly sinceMs: number
}

const space = 'topic-held-keys'
/** 100 years. */
const heldRetainMs = 3_155_760_000_000
const pageMax = 1_000
const rememberedMax = 10_000
const digestKey = new Uint8Array(32)

const isHeld = (state: KeyState | undefined): state is KeyState =>
  state !== undefined && state.done < state.last
const parse = (value: string | undefined): KeyState | undefined =>
  value === undefined ? undefined : (JSON.parse(value) as KeyState)

export class HeldKeys {
  readonly #node: HoldfastNode
  readonly #prefix: string

  constructor(node: HoldfastNode, label: string) {
    this.#node = node
    this.#prefix = `${label.length}:${label}/`
  }

  /** A digest, because the keys of other programs can have any length and any characters. */
  nameOf(partition: number, key: string): string {
    return `${partition}/${this.#node.runtime.cryptography.hmac(digestKey, key).slice(0, 32)}`
  }

  async read(key: string): Promise<KeyState | undefined> {
    const records = await this.#node.port('records')
    return parse((await records.get(space, this.#prefix + key))?.value)
  }

  /**
   * Safe to repeat for the last position.
   * @param onWaiting runs before a turn is stored that has an unfinished one ahead of it.
   * @returns the turn, and whether all earlier ones are finished.
   */
  async takeTurn(
    key: string,
    { position, appendedAtMs }: StoredEntry,
    onWaiting: (turn: Turn) => Promise<void>,
  ): Promise<{ readonly turn: Turn; readonly isNext: boolean }> {
    let taken = { turn: { key, number: 0 }, isNext: true }
    await updateRecord(this.#node, space, this.#prefix + key, async (value) => {
      const state = parse(value)
      // The numbers start at the time, so that they still grow after a record has expired.
      const done = state?.done ?? Math.floor(this.#node.runtime.clock.wallMs())
      const isRepeat = isHeld(state) && state.position === position
      const last = isRepeat ? state.last : (state?.last ?? done) + 1
      taken = { turn: { key, number: last }, isNext: last === done + 1 }
      if (isRepeat) return undefined
      if (!taken.isNext) await onWaiting(taken.turn)
      const sinceMs = isHeld(state) ? state.sinceMs : appendedAtMs
      const next: KeyState = { v: 1, last, done, position, sinceMs }
      return { value: JSON.stringify(next), expiresInMs: heldRetainMs }
    })
    return taken
  }

  /**
   * Safe to repeat.
   * @param retainMs how long a redelivery of the key's last message is recognized. It would come after later messages.
   */
  async finish({ key, number }: Turn, retainMs: number): Promise<KeyState | undefined> {
    let state: KeyState | undefined
    await updateRecord(this.#node, space, this.#prefix + key, (value) => {
      state = parse(value)
      if (state === undefined || state.done >= number) return undefined
      state = { ...state, last: Math.max(state.last, number), done: number }
      const expiresInMs = isHeld(state) ? heldRetainMs : retainMs
      return { value: JSON.stringify(state), expiresInMs }
    })
    return state
  }

  /** Yields the held keys whose name starts with `start`, from at most `pagesMax` pages of records. */
  async *list(
    start: string,
    pagesMax: number = Number.POSITIVE_INFINITY,
  ): AsyncIterable<readonly [key: string, state: KeyState]> {
    const records = await this.#node.port('records')
    const prefix = this.#prefix + start
    let after = prefix
    // Most partitions have none, and a large first page would read the records of others.
    for (let pages = 0; pages < pagesMax; pages++) {
      const limit = pages === 0 ? 10 : pageMax
      const page = await records.list(space, { after, limit })
      for (const { key, value } of page) {
        if (!key.startsWith(prefix)) return
        after = key
        const state = parse(value)
        if (isHeld(state)) yield [key.slice(this.#prefix.length), state]
      }
      if (page.length < limit) return
    }
  }
}

/** Tells the owner of a partition which keys are held, without a read for each message. */
export class PartitionKeys {
  readonly #keys: HeldKeys
  readonly #partition: number
  /** Includes every held key. `undefined` before the first listing, and while there are too many. */
  #candidates: Set<string> | undefined
  /** While there are too many keys to remember, each is read singly, and a listing is tried again after this many reads. */
  #readsUntilListing = 0

  constructor(keys: HeldKeys, partition: number) {
    this.#keys = keys
    this.#partition = partition
  }

  /** Needs no read. `false` is certain, and `true` must be confirmed with `isHeld`. */
  mayBeHeld(key: string): boolean {
    const candidates = this.#candidates
    if (candidates === undefined) return true
    return candidates.size > 0 && candidates.has(this.#keys.nameOf(this.#partition, key))
  }

  async isHeld(key: string): Promise<boolean> {
    if (this.#candidates === undefined && this.#readsUntilListing === 0) await this.#list()
    if (!this.mayBeHeld(key)) return false
    const name = this.#keys.nameOf(this.#partition, key)
    const state = await this.#keys.read(name)
    if (this.#readsUntilListing > 0) this.#readsUntilListing -= 1
    if (!isHeld(state)) this.#candidates?.delete(name)
    return isHeld(state)
  }

  /** Call it when the key has taken a turn. */
  add(key: string): void {
    const candidates = this.#candidates?.add(this.#keys.nameOf(this.#partition, key))
    if (candidates === undefined || candidates.size <= rememberedMax) return
    this.#candidates = undefined
    this.#readsUntilListing = rememberedMax
  }

  async #list(): Promise<void> {
    const candidates = new Set<string>()
    for await (const [name] of this.#keys.list(`${this.#partition}/`)) {
      candidates.add(name)
      if (candidates.size > rememberedMax) break
    }
    if (candidates.size > rememberedMax) this.#readsUntilListing = rememberedMax
    else this.#candidates = candidates
  }
}
