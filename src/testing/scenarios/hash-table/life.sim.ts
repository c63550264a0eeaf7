/**
 * One random life of a small Kademlia overlay: a write, then joins, departures, kills, partitions or loss, with reads
 * and writes in their midst. Buckets are so small that they fill.
 *
 *   stale-read   without loss or partition, a read gives the last write, also during a join, a departure or a kill
 *   phantom      a read never gives what nobody wrote
 *   unconfirmed  a write has `copies` holders while all reach each other
 *   misplaced    after healing, the newest version is on the `copies` closest members and nothing is elsewhere
 *   table        no bucket is too large or has a contact of another bucket
 *   no-answer, answered-twice
 */
import type { KademliaView } from '../../../protocols/kademlia/types.ts'
import { createDraws } from '../../simulator/seeded-random.ts'
import { Overlay } from './overlay.sim.ts'

const key = 'k'
const tuning = {
  attemptsMax: 2,
  retryMs: 50,
  probeEveryMs: 1_000,
  refreshEveryMs: 60_000,
  parallelism: 2,
}

interface Life {
  readonly overlay: Overlay
  readonly copies: number
  readonly bucketSize: number
  /** Values are the numbers from 1 to this. */
  writes: number
  expected: string | undefined
}

const namesOf = ({ overlay }: Life): string[] => [...overlay.members.keys()]
const anybody = (life: Life, but?: string): string =>
  life.overlay.draws.pick(namesOf(life).filter((name) => name !== but))
const viewsOf = ({ overlay }: Life): KademliaView[] =>
  [...overlay.members.values()].map((machine) => machine.view())

/** As the registry does. */
function announce(life: Life): void {
  const names = namesOf(life)
  for (const name of names)
    life.overlay.run(name, (machine) => machine.join(life.overlay.nowMs, names))
}

function write(life: Life, from: string): number {
  life.expected = String(++life.writes)
  return life.overlay.set(from, key, life.expected).length
}

function use(life: Life, leaver?: string): void {
  const { overlay, copies } = life
  overlay.deliver(overlay.draws.below(12))
  if (life.writes === 0 || overlay.draws.happens(0.3)) {
    const holders = write(life, anybody(life, leaver))
    if (holders < Math.min(copies, overlay.members.size - 1))
      throw new Error(`unconfirmed: ${holders} holders`)
    return
  }
  const { value } = overlay.get(anybody(life, leaver), key)
  if (value !== life.expected) throw new Error(`stale-read: ${value} after ${life.expected}`)
}

function disturb(life: Life, arrivals: Overlay['arrivals']): void {
  const { overlay } = life
  overlay.arrivals = arrivals
  write(life, anybody(life))
  write(life, anybody(life))
  const { value = '1' } = overlay.get(anybody(life), key)
  if (!(Number(value) <= life.writes)) throw new Error(`phantom: ${value}`)
  overlay.arrivals = () => 1
  life.expected = viewsOf(life)
    .flatMap(({ values }) => values)
    .sort(
      (one, other) => other.version[0] - one.version[0] || other.version[1] - one.version[1],
    )[0]?.value
}

const changes: Readonly<Record<string, (life: Life) => void>> = {
  join(life) {
    life.overlay.add(`n${life.overlay.nowMs}`, [anybody(life)])
    use(life)
  },
  leave(life) {
    const leaver = anybody(life)
    life.overlay.run(leaver, (machine) => machine.leave(life.overlay.nowMs))
    use(life, leaver)
  },
  kill(life) {
    const [only] = life.copies === 1 ? life.overlay.closest(key, 1) : []
    life.overlay.members.delete(anybody(life, only))
    use(life)
  },
  partition(life) {
    const side = new Set(namesOf(life).filter(() => life.overlay.draws.happens(0.5)))
    disturb(life, ({ from, to }) => (side.has(from) === side.has(to) ? 1 : 0))
  },
  loss: (life) => disturb(life, () => life.overlay.draws.pick([0, 1, 1, 2])),
}

function checkAtRest(life: Life): void {
  const { overlay } = life
  const closest = overlay.closest(key, life.copies)
  for (const { self, id, values, buckets } of viewsOf(life)) {
    const expected = closest.includes(self) ? life.expected : undefined
    if (values[0]?.value !== expected)
      throw new Error(`misplaced: ${self} has ${values[0]?.value}; expected ${expected}`)
    for (const { index, contacts } of buckets) {
      const fits = (name: string): boolean =>
        name !== self && ((overlay.hash(name) ^ id) | 1) >>> index === 1
      if (contacts.length > life.bucketSize || !contacts.every(fits))
        throw new Error(`table: bucket ${index} of ${self}`)
    }
  }
}

/** @returns what happened. @throws the invariant that is broken. */
export function kademliaLife(seed: number): readonly string[] {
  const draws = createDraws(seed)
  const copies = 1 + draws.below(3)
  const bucketSize = Math.max(3, copies + 1)
  const overlay = new Overlay(seed, { copies, bucketSize, ...tuning })
  const life: Life = { overlay, copies, bucketSize, writes: 0, expected: undefined }
  overlay.grow(3 + draws.below(4))
  announce(life)
  use(life)
  const happened = [draws.pick(Object.keys(changes)), draws.pick(Object.keys(changes))]
  for (const change of happened) {
    changes[change]?.(life)
    announce(life)
    overlay.pass(8 * tuning.probeEveryMs)
    checkAtRest(life)
  }
  return happened
}
