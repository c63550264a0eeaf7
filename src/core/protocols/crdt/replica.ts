/** One replica of a state-based CRDT: its entries, their Merkle tree, and the expiry of tombstones. */
import { LimitExceededError } from '../../errors/errors.ts'
import { type Cell, type Entry, entryBytes, isLive, join } from './entry.ts'
import { HashTree } from './hash-tree.ts'

export interface ReplicaSettings {
  /** Never used twice: a process that has lost its state takes a new one. */
  readonly id: string
  /** Whole milliseconds. Default: always 0, which makes versions a logical clock. */
  readonly wallMs?: () => number
  /** How long a tombstone is kept. A replica that is cut off for longer brings back what was deleted. Default: for ever. */
  readonly retainMs?: number
  /** Writes may not grow the state beyond this, and merges not beyond twice this. Default 32 MiB. */
  readonly bytesMax?: number
}

export type ChangeListener = (after: Entry, before: readonly Cell[]) => void

const sweepKeysMax = 256

export abstract class Replica {
  /** The name of the type. Replicas of different types refuse each other. */
  abstract readonly crdt: string
  readonly id: string
  readonly tree: HashTree = new HashTree()
  readonly listeners: ChangeListener[] = []
  bytes = 0
  protected readonly entries: Map<string, Entry> = new Map()
  protected readonly wallMs: () => number
  private readonly retainMs: number
  private readonly bytesMax: number
  /** Keys with a tombstone, in the order in which the sweep visits them. */
  private readonly deleted = new Set<string>()
  private lastVersion = 0

  constructor({ id, wallMs = () => 0, retainMs = Infinity, bytesMax = 2 ** 25 }: ReplicaSettings) {
    this.id = id
    this.wallMs = wallMs
    this.retainMs = retainMs
    this.bytesMax = bytesMax
  }

  /** Whether a replica of this type could have written the entry. */
  abstract accepts(entry: Entry): boolean

  cells(key: string): readonly Cell[] {
    return this.entries.get(key)?.[1] ?? []
  }

  /** @returns `false` if there is no room. */
  merge([key, cells]: Entry): boolean {
    return this.put(key, cells, 2 * this.bytesMax)
  }

  /** Drops some of the tombstones that have expired. */
  sweep(): void {
    let left = Math.min(sweepKeysMax, this.deleted.size)
    for (const key of this.deleted) {
      if (left === 0) return
      left -= 1
      this.deleted.delete(key)
      this.deleted.add(key)
      this.put(key, [], Infinity)
    }
  }

  /** The keys that have a value, sorted. */
  protected liveKeys(): string[] {
    return [...this.entries.keys()].filter((key) => this.cells(key).some(isLive)).sort()
  }

  /** A hybrid clock in microseconds: above the own earlier versions, whatever the wall clock does. */
  protected nextVersion(): number {
    this.lastVersion = Math.max(this.lastVersion + 1, this.wallMs() * 1_000)
    return this.lastVersion
  }

  /** @throws {LimitExceededError} there is no room. To delete what is there always succeeds. */
  protected write(key: string, cells: readonly Cell[]): void {
    const isDeletion = !cells.some(isLive) && this.entries.has(key)
    if (this.put(key, cells, isDeletion ? Infinity : this.bytesMax)) return
    throw new LimitExceededError(
      `the ${this.crdt} has ${this.bytes} bytes with its tombstones, and this write does not fit; expected at most ${this.bytesMax}`,
    )
  }

  private put(key: string, incoming: readonly Cell[], bytesMax: number): boolean {
    const before = this.entries.get(key)
    const local = before?.[1] ?? []
    let cells = join(local, incoming)
    if (!cells.every(isLive)) {
      const expiredMs = this.wallMs() - this.retainMs
      cells = cells.filter((cell) => isLive(cell) || (cell[2] as number) > expiredMs)
    }
    if (cells.length === local.length && cells.every((cell, index) => cell === local[index]))
      return true
    // `slice` drops the array's spare capacity.
    const entry: Entry = [key, cells.slice()]
    const after = cells.length > 0 ? entry : undefined
    const growth = (after ? entryBytes(after) : 0) - (before ? entryBytes(before) : 0)
    if (growth > 0 && this.bytes + growth > bytesMax) return false
    this.bytes += growth
    this.tree.replace(key, before, after)
    if (after === undefined) this.entries.delete(key)
    else this.entries.set(key, after)
    if (cells.every(isLive)) this.deleted.delete(key)
    else this.deleted.add(key)
    for (const listener of this.listeners) listener(entry, local)
    return true
  }
}
