/**
 * One random run of a small Kademlia overlay: a write, then joins, departures, kills, partitions or loss, with reads
 * and writes in their midst. Buckets are so small that they fill.
 *
 *   stale-read   without loss or partition, a read gives the last write, also during a join, a departure or a kill
 *   phantom      a read never gives what nobody wrote
 *   unconfirmed  a write has `copies` holders while all reach each other
 *   misplaced    after healing, the newest version is on the `copies` closest members and nothing is elsewhere
 *   table        no bucket is too large or has a contact of another bucket
 *   no-answer, answered-twice
 */
import type { KademliaView } from '../../../src/core/protocols/kademlia/types.ts'
import { createDraws } from '../../../src/testing/simulator/seeded-random.ts'
import { Overlay } from './overlay.sim.ts'

const key = 'k'
const tuning = {
  attemptsMax: 2,
  retryMs: 50,
  probeEveryMs: 1_000,
  refreshEveryMs: 60_000,
  parallelism: 2,
}

interface RunState {
  readonly overlay: Overlay
  readonly copies: number
  readonly bucketSize: number
  /** Values are the numbers from 1 to this. */
  writes: number
  expected: string | undefined
}

const namesOf = ({ overlay }: RunState): string[] => [...overlay.members.keys()]
const anybody = (run: RunState, but?: string): string =>
  run.overlay.draws.pick(namesOf(run).filter((name) => name !== but))
const viewsOf = ({ overlay }: RunState): KademliaView[] =>
  [...overlay.members.values()].map((machine) => machine.view())

/** As the registry does. */
function announce(run: RunState): void {
  const names = namesOf(run)
  for (const name of names)
    run.overlay.run(name, (machine) => machine.join(run.overlay.nowMs, names))
}

function write(run: RunState, from: string): number {
  run.expected = String(++run.writes)
  return run.overlay.set(from, key, run.expected).length
}

function use(run: RunState, leaver?: string): void {
  const { overlay, copies } = run
  overlay.deliver(overlay.draws.below(12))
  if (run.writes === 0 || overlay.draws.happens(0.3)) {
    const holders = write(run, anybody(run, leaver))
    if (holders < Math.min(copies, overlay.members.size - 1))
      throw new Error(`unconfirmed: ${holders} holders`)
    return
  }
  const { value } = overlay.get(anybody(run, leaver), key)
  if (value !== run.expected) throw new Error(`stale-read: ${value} after ${run.expected}`)
}

function disturb(run: RunState, arrivals: Overlay['arrivals']): void {
  const { overlay } = run
  overlay.arrivals = arrivals
  write(run, anybody(run))
  write(run, anybody(run))
  const { value = '1' } = overlay.get(anybody(run), key)
  if (!(Number(value) <= run.writes)) throw new Error(`phantom: ${value}`)
  overlay.arrivals = () => 1
  run.expected = viewsOf(run)
    .flatMap(({ values }) => values)
    .sort(
      (one, other) => other.version[0] - one.version[0] || other.version[1] - one.version[1],
    )[0]?.value
}

const changes: Readonly<Record<string, (run: RunState) => void>> = {
  join(run) {
    run.overlay.add(`n${run.overlay.nowMs}`, [anybody(run)])
    use(run)
  },
  leave(run) {
    const leaver = anybody(run)
    run.overlay.run(leaver, (machine) => machine.leave(run.overlay.nowMs))
    use(run, leaver)
  },
  kill(run) {
    const [only] = run.copies === 1 ? run.overlay.closest(key, 1) : []
    run.overlay.members.delete(anybody(run, only))
    use(run)
  },
  partition(run) {
    const side = new Set(namesOf(run).filter(() => run.overlay.draws.happens(0.5)))
    disturb(run, ({ from, to }) => (side.has(from) === side.has(to) ? 1 : 0))
  },
  loss: (run) => disturb(run, () => run.overlay.draws.pick([0, 1, 1, 2])),
}

function checkAtRest(run: RunState): void {
  const { overlay } = run
  const closest = overlay.closest(key, run.copies)
  for (const { self, id, values, buckets } of viewsOf(run)) {
    const expected = closest.includes(self) ? run.expected : undefined
    if (values[0]?.value !== expected)
      throw new Error(`misplaced: ${self} has ${values[0]?.value}; expected ${expected}`)
    for (const { index, contacts } of buckets) {
      const fits = (name: string): boolean =>
        name !== self && ((overlay.hash(name) ^ id) | 1) >>> index === 1
      if (contacts.length > run.bucketSize || !contacts.every(fits))
        throw new Error(`table: bucket ${index} of ${self}`)
    }
  }
}

/** @returns what happened. @throws the invariant that is broken. */
export function runKademlia(seed: number): readonly string[] {
  const draws = createDraws(seed)
  const copies = 1 + draws.below(3)
  const bucketSize = Math.max(3, copies + 1)
  const overlay = new Overlay(seed, { copies, bucketSize, ...tuning })
  const run: RunState = { overlay, copies, bucketSize, writes: 0, expected: undefined }
  overlay.grow(3 + draws.below(4))
  announce(run)
  use(run)
  const happened = [draws.pick(Object.keys(changes)), draws.pick(Object.keys(changes))]
  for (const change of happened) {
    changes[change]?.(run)
    announce(run)
    overlay.pass(8 * tuning.probeEveryMs)
    checkAtRest(run)
  }
  return happened
}
