/** The work that the test submits to `service.live-child.mjs`, and the seeded choices. */
import { createHash } from 'node:crypto'
import type { Expectation } from './history.ts'

export interface Random {
  /** Both ends are included. */
  between(min: number, max: number): number
  pick<Item>(items: readonly Item[]): Item
  shuffled<Item>(items: readonly Item[]): Item[]
}

/** Streams of one seed are independent, so the amount of traffic does not change the disturbances. */
export function seededRandom(seed: number, stream: string): Random {
  let draws = 0
  const draw = () =>
    createHash('sha256').update(`${seed} ${stream} ${draws++}`).digest().readUInt32BE()
  const between = (min: number, max: number) => min + (draw() % (max - min + 1))
  return {
    between,
    pick: <Item>(items: readonly Item[]) => items[between(0, items.length - 1)] as Item,
    shuffled: (items) =>
      items
        .map((item) => ({ item, rank: draw() }))
        .sort((a, b) => a.rank - b.rank)
        .map(({ item }) => item),
  }
}

export interface Request extends Expectation {
  readonly name: string
  readonly id: string
  readonly input?: {
    /** The handler or step waits until the test opens this gate. */
    readonly gate?: string
    readonly failures?: number
    readonly isPoison?: true
    readonly hasRefusedResult?: true
  }
  readonly textLength?: number
  /** The run gets its signal when this gate opens. */
  readonly signalGate?: string
  /** The version of the workflow `refund`. */
  readonly version?: number
  /** The options of `begin`. */
  readonly options?: object
  /** Begins it with `beginIn`, in a transaction that stays open until `gate` opens. */
  readonly transaction?: { readonly end: 'commit' | 'rollback'; readonly gate?: string }
}

export interface Workload {
  /** A request with a new id. */
  request(name: string, fields?: Partial<Request>): Request
  /** One request of each healthy kind. */
  mix(): Request[]
}

export function workload(random: Random, hasTransactions: boolean): Workload {
  let count = 0
  function request(name: string, fields: Partial<Request> = {}): Request {
    const id = `${name}-${++count}`
    return {
      name,
      id,
      result: name === 'order' ? [id, 'parcel'.length, 'pdf'.length] : (fields.textLength ?? 0),
      ...(name === 'charge' && { hasOneAttempt: true }),
      ...fields,
    }
  }
  return {
    request,
    mix: () => [
      request('mail', { options: { priority: random.between(0, 9) } }),
      request('mail', { options: { delayMs: random.between(1, 500) } }),
      request('mail', { input: { failures: 2 } }),
      request('charge'),
      request('export'),
      request('sync', { options: { group: `tenant-${random.between(1, 3)}` } }),
      request('reindex', {
        options: {
          debounce: { key: `page-${random.between(1, 3)}`, delayMs: 300, delayMaxMs: 1_000 },
        },
      }),
      request('upload', { textLength: random.between(100_000, 900_000) }),
      request('invoice', { textLength: random.between(0, 100) }),
      request('order'),
      ...(hasTransactions ? [request('mail', { transaction: { end: 'commit' } })] : []),
    ],
  }
}
