/**
 * The request sequences of a branch check. Each is a transaction of its own, and ends at its first violation.
 *
 * A case sends the *first phase* (`try` or `action`) and a commit or an undo in an order that a network can produce, and
 * compares what the user's `read` returns. `probe.send` sends one request and accepts any response. `probe.complete` retries,
 * and reports a violation unless the request succeeds. The last argument of `expect` is the kind of violation to report.
 *
 * XA differs throughout: its first phase only prepares, so `read` must show no change until the commit, and the prepared branch
 * holds locks for which other requests may wait.
 */
import type { BranchOperation } from '../../core/primitives/remote-branch/types.ts'
import { type Probe, show } from './probe.ts'

/** @param before what `read` returned at its start. */
export type Case = (probe: Probe, before: unknown) => Promise<void>
/** By how much each number in the data has changed, by path. */
type Effect = ReadonlyMap<string, number>

const noEffectHint =
  'either read() does not see the effect, or the service took a new gid for a repeat'

/** Runs the first phase, checks that it is visible (in XA, that it is not), and returns what `read` shows after it. */
async function begin(probe: Probe, before: unknown): Promise<unknown> {
  await probe.begin()
  if (!probe.isXa) return probe.expectChange(before, noEffectHint)
  await probe.expect(before, 'early-commit')
  return before
}

/** In XA, a duplicate may wait for the locks of the prepared branch, so it stays in flight. */
async function beginConcurrently(probe: Probe): Promise<void> {
  const requests = [1, 2, 3].map(async () => {
    if ((await probe.send(probe.first)) !== 'done') throw new Error('not done')
  })
  await Promise.any(requests).catch(() => probe.begin())
  if (!probe.isXa) await probe.settle()
}

async function completeConcurrently(probe: Probe, operation: BranchOperation): Promise<void> {
  const statuses = await Promise.all([1, 2, 3].map(() => probe.send(operation)))
  if (!statuses.includes('done')) await probe.complete(operation)
}

/** `read` cannot see a prepared branch, so a commit reveals one that should not exist. */
async function expectEnd(probe: Probe, ...expected: Parameters<Probe['expect']>): Promise<void> {
  await probe.settle()
  if (probe.isXa) await probe.send('commit')
  await probe.expect(...expected)
}

export const undoCases = (undo: BranchOperation): Case[] => [
  // An undo restores the data. Neither its repeat nor a late copy of the first phase changes them again.
  async (probe, before) => {
    await begin(probe, before)
    await probe.complete(undo)
    await expectEnd(probe, before, 'incomplete-undo')
    await probe.complete(undo)
    await probe.expect(before, 'repeat')
    await probe.send(probe.first)
    await expectEnd(probe, before, 'hanging')
  },
  // An undo whose first phase never arrived succeeds, and changes nothing.
  async (probe, before) => {
    await probe.complete(undo)
    await probe.complete(undo)
    await probe.expect(before, 'empty-rollback')
  },
  // A first phase that arrives after its undo has no effect. Whether that undo succeeds is checked by the previous case.
  async (probe) => {
    await probe.retry(undo)
    const undone = await probe.read()
    await probe.send(probe.first)
    if (!probe.isXa) await probe.send(probe.first)
    await expectEnd(probe, undone, 'hanging')
  },
  // Two branches of one transaction are applied and undone independently, so the service must not deduplicate by gid alone.
  async (probe, before) => {
    // Two prepared branches would wait for each other's locks.
    if (probe.isXa) return
    const applied = await begin(probe, before)
    try {
      probe.branch = 1
      await probe.complete(probe.first)
      await probe.expectChange(
        applied,
        'the second request had another branch_id, so it is no repeat',
      )
      await probe.complete(undo)
      await probe.expect(applied, 'incomplete-undo')
    } finally {
      probe.branch = 0
    }
    await probe.complete(undo)
    await probe.expect(before, 'incomplete-undo')
  },
]

/**
 * For each delay, two cases that must leave the data unchanged: three copies of each phase at once, and an undo that is sent
 * while the first phase may still be running.
 */
export const undoRaces = (undo: BranchOperation): Case[] =>
  [0, 0, 1, 3, 10].flatMap((delayMs): Case[] => [
    async (probe, before) => {
      await beginConcurrently(probe)
      await completeConcurrently(probe, undo)
      await expectEnd(probe, before, 'race')
    },
    async (probe, before) => {
      void probe.send(probe.first)
      if (delayMs > 0) await probe.pause(delayMs)
      await probe.complete(undo)
      await expectEnd(probe, before, 'race')
    },
  ])

/**
 * Commits a transaction, and checks that repeats of either phase change nothing.
 * @param commit `undefined` for sagas and messages, whose first phase is their only effect.
 * @param effects gets the effect of the transaction.
 */
export const commitCase =
  (commit: BranchOperation | undefined, effects: Effect[]): Case =>
  async (probe, before) => {
    let state = await begin(probe, before)
    if (!probe.isXa) {
      await probe.complete(probe.first)
      await probe.expect(state, 'repeat')
    }
    if (commit !== undefined) {
      await probe.complete(commit)
      state = await (probe.isXa ? probe.expectChange(before, noEffectHint) : probe.read())
      await probe.complete(commit)
      await probe.expect(state, 'repeat')
      await probe.send(probe.first)
      await expectEnd(probe, state, 'repeat')
    }
    effects.push(effectOf(before, state))
  }

/** A commit cannot be undone, so it is compared with the effect of a transaction without concurrency. */
export const commitRace =
  (commit: BranchOperation | undefined, expected: Effect): Case =>
  async (probe, before) => {
    await beginConcurrently(probe)
    if (commit !== undefined) await completeConcurrently(probe, commit)
    await probe.settle()
    if (probe.isXa) await probe.send('commit')
    const after = await probe.read()
    const actual = effectOf(before, after)
    for (const [path, change] of expected) {
      if (isClose(change, actual.get(path))) continue
      probe.fail(
        'race',
        `${show(before)} became ${show(after)}; expected ${path} to change by ${change}`,
      )
    }
  }

/**
 * The changes that both transactions made. If they took `{ free: 9, at: 100 }` to `{ free: 8, at: 130 }` and then `{ free: 7,
 * at: 190 }`, the result is that `read().free` changes by -1. Numbers that did not change are left out.
 */
export const commonEffect = ([first, second]: readonly Effect[]): Effect =>
  new Map([...(first ?? [])].filter(([path, change]) => isClose(change, second?.get(path))))

/** Never true for an `expected` of 0. */
const isClose = (expected: number, actual = 0): boolean =>
  Math.abs(expected - actual) < Math.abs(expected) / 1e4

function effectOf(before: unknown, after: unknown): Effect {
  const old = new Map(numbersIn(before))
  return new Map(numbersIn(after).map(([path, value]) => [path, value - (old.get(path) ?? 0)]))
}

/** SQL clients return big and decimal numbers as strings. What is no number gives `NaN`. */
function numbersIn(value: unknown, path = 'read()'): [string, number][] {
  if (typeof value !== 'object' || value === null) return [[path, Number(value)]]
  const entries =
    value instanceof Map || value instanceof Set ? [...value.entries()] : Object.entries(value)
  return [
    [`the size of ${path}`, entries.length],
    ...entries.flatMap(([key, item]) => numbersIn(item, `${path}.${key}`)),
  ]
}
