/** Three conflict-free replicated data types over text (Shapiro, Preguiça, Baquero and Zawirski, 2011). */
import { type Cell, type Entry, isLive, join } from './entry.ts'
import { Replica, type ReplicaSettings } from './replica.ts'

/** An observed-remove set: a deletion removes the additions that it has seen, so a concurrent addition wins. */
export class OrSetReplica extends Replica {
  readonly crdt = 'orSet'

  add(item: string): void {
    // The new addition stands for those before it, whose cells can then expire.
    this.write(item, join(this.tombstones(item), [[this.id, this.nextVersion(), '']]))
  }

  delete(item: string): void {
    this.write(item, this.tombstones(item))
  }

  has(item: string): boolean {
    return this.cells(item).some(isLive)
  }

  values(): string[] {
    return this.liveKeys()
  }

  accepts([, cells]: Entry): boolean {
    return cells.every((cell) => !isLive(cell) || cell[2] === '')
  }

  private tombstones(item: string): Cell[] {
    const observed = this.cells(item).filter(isLive)
    return observed.map(([tag, version]) => [tag, version, this.wallMs()])
  }
}

/** A counter that goes up and down. Each replica writes only its own total, and the value is the sum of all. */
export class PnCounterReplica extends Replica {
  readonly crdt = 'pnCounter'
  private sum = 0n

  constructor(settings: ReplicaSettings) {
    super(settings)
    this.listeners.push(([, cells], before) => {
      this.sum += totalOf(cells) - totalOf(before)
    })
  }

  /** @param by a whole number. */
  add(by: number): void {
    const total = totalOf(this.cells(this.id)) + BigInt(by)
    this.write(this.id, [['', this.nextVersion(), String(total)]])
  }

  value(): number {
    return Number(this.sum)
  }

  accepts([, cells]: Entry): boolean {
    return cells.every(
      (cell) => cell[0] === '' && isLive(cell) && /^-?\d{1,40}$/.test(`${cell[2]}`),
    )
  }
}

function totalOf(cells: readonly Cell[]): bigint {
  return BigInt(cells[0]?.[2] ?? 0)
}

/** A last-writer-wins map. A write beats all that it has seen; between concurrent writes the wall clocks decide. */
export class LwwMapReplica extends Replica {
  readonly crdt = 'lwwMap'

  set(key: string, value: string): void {
    this.overwrite(key, value)
  }

  delete(key: string): void {
    this.overwrite(key, this.wallMs())
  }

  get(key: string): string | undefined {
    const value = this.cells(key)[0]?.[2]
    return typeof value === 'string' ? value : undefined
  }

  keys(): string[] {
    return this.liveKeys()
  }

  accepts([, cells]: Entry): boolean {
    return cells.every(([tag]) => tag === '')
  }

  private overwrite(key: string, value: Cell[2]): void {
    const seen = this.cells(key)[0]?.[1] ?? 0
    this.write(key, [['', Math.max(seen + 1, this.nextVersion()), value]])
  }
}
