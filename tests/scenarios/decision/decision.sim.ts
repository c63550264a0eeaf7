/**
 * The decision primitive under faults. Workers of one machine open, take over, move and decide the same few decisions,
 * careless and slow on purpose, over a connection that loses answers, while they are killed and stopped and the machine
 * loses power. The checkers believe only what some worker was told:
 *   two-outcomes   Everyone who is told an outcome of an id is told the same one.
 *   lost-state     Who takes over a decision finds at least what the last accepted save left.
 *   stale-save     A save that was sent after a newer epoch had been told is not accepted, and no epoch is
 *                  given twice or after a newer one.
 *   reopened       Who takes over after an outcome was told is not told that the decision is open.
 *   lost-request   Who takes over sees every request that was stored and not answered.
 *   no-progress    After healing, everything that was opened is taken up and settled.
 */

import { type Runtime, sleep } from '../../../src/api/runtime.ts'
import { HoldfastError } from '../../../src/core/errors/errors.ts'
import { silentObserver } from '../../../src/core/observability/observer.ts'
import type { RecordStore } from '../../../src/core/ports/record-store.ts'
import { decisions } from '../../../src/core/primitives/decision/decision.ts'
import type { ManagedOwnership } from '../../../src/core/primitives/decision/decision-ownership.ts'
import type {
  DecisionKind,
  DecisionRunner,
} from '../../../src/core/primitives/decision/decision-runner.ts'
import { PollingRunner } from '../../../src/core/primitives/decision/polling-runner.ts'
import type { Decision, Decisions, Ownership } from '../../../src/core/primitives/decision/types.ts'
import type { World } from '../../../src/testing/simulator/world.ts'
import { untilSuccess } from '../retries.sim.ts'
import { openUnreliableRecords, type RecordFaults } from './unreliable-store.sim.ts'

/** A mutant, which shows that the scenario detects such a bug. */
export interface DecisionPlant extends RecordFaults {
  readonly store?: (store: RecordStore) => RecordStore
  readonly decisions?: (sound: Decisions, store: RecordStore) => Decisions
}

interface Count {
  readonly n: number
}

interface Verdict {
  readonly by: string
}

type Job = Ownership<Count, Verdict>

const prefix = 'trial/count/'
const ttlMs = 1_000
const idsMax = 6
const machineName = 'm'

export function decisionScenario(plant: DecisionPlant = {}): (world: World) => void {
  return (world) => {
    const checker = outcomeChecker(world)
    const machine = world.machine(machineName)
    for (const name of ['a', 'b', 'c']) {
      machine.process(name, (runtime) => work(world, runtime, plant, checker))
    }
    world.afterHealing('no-progress', (runtime) => settleAll(runtime, checker), {
      machine: machineName,
    })
  }
}

interface Site {
  readonly all: Decisions
  readonly runner: DecisionRunner
  readonly kind: DecisionKind<Count, Verdict>
}

/** A kind of work, and the store under it. */
async function siteOf(
  runtime: Runtime,
  plant: DecisionPlant,
  handler: (own: Job, isNew: boolean) => Promise<void>,
): Promise<Site> {
  const records = await openUnreliableRecords(runtime, plant)
  const store = plant.store?.(records) ?? records
  const sound = decisions(runtime, store)
  const runner = new PollingRunner({
    runtime,
    records: store,
    observer: silentObserver,
    pollMs: 400,
  })
  const accepts = (): boolean => true
  const kind = { prefix, concurrency: 4, ttlMs, accepts, work: handler }
  runner.add(kind)
  runner.start()
  return { all: plant.decisions?.(sound, store) ?? sound, runner, kind }
}

async function work(
  world: World,
  runtime: Runtime,
  plant: DecisionPlant,
  checker: OutcomeChecker,
): Promise<void> {
  const { random, timers, identity } = runtime
  const roll = (sides: number): number => Math.floor(random.fraction('work') * sides)
  const by = `${identity.process}/${identity.incarnation.slice(0, 6)}`
  const { all, runner, kind } = await untilSuccess(runtime, () =>
    siteOf(runtime, plant, (own) => attempt(() => hold(world, runtime, own, by, checker))),
  )
  let requestCount = 0
  for (;;) {
    await sleep(timers, roll(100))
    // The set of ids moves on, so that there is always something fresh to fight about.
    const id = `id-${Math.floor(world.nowMs() / 3_500)}-${roll(idsMax)}`
    const key = prefix + id
    const action = roll(10)
    await attempt(async () => {
      if (action < 5) {
        const opened = await runner.open(kind, id, () => ({ n: 0 }))
        if (opened.status === 'found') checker.read(id, opened.decision)
      } else if (action < 7) {
        checker.read(id, await all.find<Count, Verdict>(key))
      } else if (action === 7 && roll(4) === 0) {
        const early = await all.decide(key, { by: `${by} from outside` })
        if (early) checker.outcome(id, early.outcome)
      } else {
        requestCount += 1
        const request = `${by}/${requestCount}`
        const result = await all.request(key, { id: request, body: 'please' })
        if (result === 'stored') checker.requested(id, request)
      }
    })
  }
}

/** One turn as an owner: some saves, pauses that are too long, and an end or none. */
async function hold(
  world: World,
  runtime: Runtime,
  own: Job,
  by: string,
  checker: OutcomeChecker,
): Promise<void> {
  const { random, timers, clock } = runtime
  const { epoch } = own
  const id = own.key.slice(prefix.length)
  // The next heartbeat is due a third of the time after the write that made the right was sent.
  const sentAtMs = (own as ManagedOwnership<Count, Verdict>).atMs - ttlMs / 3
  const sinceMs = world.nowMs() - (clock.monotonicMs() - sentAtMs) - 1
  if (own.outcome === undefined) checker.claimed(id, epoch, own.state.n, sinceMs)
  else checker.outcome(id, own.outcome)
  checker.sees(id, own.requests, sinceMs)
  if (epoch > 1) world.reached('a takeover')
  const saves = Math.floor(random.fraction('hold') * 4)
  for (let index = 0; index < saves; index += 1) {
    await sleep(timers, Math.floor(random.fraction('think') ** 3 * 2 * ttlMs))
    await saved(world, own, id, checker)
  }
  const end = random.fraction('end')
  if (end < 0.2) return // gone without a word
  if (end < 0.5) return own.giveUp({ state: own.state, dueInMs: Math.floor(end * 1_000) })
  const sent = checker.sending(id)
  const isLater = end < 0.75
  const decided = await own[isLater ? 'resolve' : 'settle']({ by }, own.state)
  world.reached('an owner decided')
  checker.outcome(id, decided.outcome)
  if (!decided.won) return
  checker.saved(id, epoch, own.state.n, sent)
  if (!isLater) return
  await sleep(timers, Math.floor(random.fraction('think') ** 3 * 2 * ttlMs))
  checker.outcome(id, (await own.settle({ by: `${by} again` }, own.state)).outcome)
  world.reached('what followed was done')
}

async function saved(world: World, own: Job, id: string, checker: OutcomeChecker): Promise<void> {
  const sent = checker.sending(id)
  const responded = own.requests.map((request) => request.id)
  checker.answers(id, responded)
  const n = own.state.n + 1
  try {
    await own.save({ n }, responded)
  } catch (error) {
    if (error instanceof HoldfastError && error.code === 'lease-lost') {
      world.reached('a late owner was refused')
    }
    throw error
  }
  checker.saved(id, own.epoch, n, sent)
}

interface OutcomeChecker {
  readonly ids: () => readonly string[]
  /** @returns the newest epoch told by now: a save that is sent after it must not be older. */
  sending(id: string): number
  /** Told now; asked for at `sinceMs`, and an answer can be long under way to a process that stands still. */
  claimed(id: string, epoch: number, n: number, sinceMs: number): void
  saved(id: string, epoch: number, n: number, newestAtSending: number): void
  outcome(id: string, verdict: Verdict): void
  read(id: string, found: Decision<Count, Verdict> | undefined): void
  /** An outsider was told that the request is stored. */
  requested(id: string, request: string): void
  /** An owner who began to claim at `sinceMs` sees these. */
  sees(id: string, requests: Requests, sinceMs: number): void
  /** A save that answers these is about to be sent. */
  answers(id: string, requests: readonly string[]): void
}

type Requests = Ownership<Count, Verdict>['requests']

function outcomeChecker(world: World): OutcomeChecker {
  const epochs = new Map<string, number>()
  const counts = new Map<string, number>()
  const given = new Set<string>()
  const newestNotifiedMs = new Map<string, number>()
  const outcomes = new Map<string, string>()
  const decidedNotifiedMs = new Map<string, number>()
  /** By instance: what was stored, and when its sender was told. */
  const requested = new Map<string, Map<string, number>>()
  const responded = new Set<string>()
  const newest = (id: string): number => epochs.get(id) ?? 0

  function open(id: string, n: number, known: number): void {
    if (n < known) world.fail('lost-state', `${id} is at ${n}, but ${known} was saved`)
  }

  function outcome(id: string, { by }: Verdict): void {
    const first = outcomes.get(id)
    if (first === undefined) {
      outcomes.set(id, by)
      decidedNotifiedMs.set(id, world.nowMs())
    } else if (first !== by)
      world.fail('two-outcomes', `${id} was decided by ${first} and by ${by}`)
  }

  return {
    ids: () => [...new Set([...epochs.keys(), ...outcomes.keys()])].sort(),
    sending: newest,
    claimed(id, epoch, n, sinceMs) {
      if ((decidedNotifiedMs.get(id) ?? Infinity) < sinceMs) {
        world.fail('reopened', `${id} was decided by ${outcomes.get(id)}`)
      }
      if (given.has(`${epoch} of ${id}`)) {
        world.fail('stale-save', `${id}: epoch ${epoch} was given twice`)
      }
      given.add(`${epoch} of ${id}`)
      if (epoch < newest(id)) {
        world.reached('a claim was told late')
        if ((newestNotifiedMs.get(id) ?? Infinity) < sinceMs) {
          world.fail('stale-save', `${id}: epoch ${epoch} was given after ${newest(id)}`)
        }
        return
      }
      epochs.set(id, epoch)
      newestNotifiedMs.set(id, world.nowMs())
      open(id, n, counts.get(id) ?? 0)
      counts.set(id, n)
    },
    saved(id, epoch, n, newestAtSending) {
      if (epoch < newestAtSending) {
        world.fail('stale-save', `${id}: epoch ${epoch} saved after ${newestAtSending} was told`)
      }
      if (epoch === newest(id)) counts.set(id, n)
    },
    outcome,
    read(id, found) {
      if (found?.outcome !== undefined) outcome(id, found.outcome)
    },
    requested(id, request) {
      const known = requested.get(id) ?? new Map<string, number>()
      requested.set(id, known.set(request, world.nowMs()))
    },
    sees(id, requests, sinceMs) {
      for (const [request, storedMs] of requested.get(id) ?? []) {
        if (storedMs >= sinceMs || responded.has(request)) continue
        if (requests.some((seen) => seen.id === request)) world.reached('a request was seen')
        else world.fail('lost-request', `${id}: ${request} was stored and is gone`)
      }
    },
    answers(_id, requests) {
      for (const request of requests) responded.add(request)
    },
  }
}

/** On a good line: whatever is open must be taken up, and end. */
async function settleAll(runtime: Runtime, checker: OutcomeChecker): Promise<void> {
  const { all } = await untilSuccess(runtime, () =>
    siteOf(runtime, {}, async (own) => {
      checker.outcome(
        own.key.slice(prefix.length),
        (await own.settle({ by: 'last' }, own.state)).outcome,
      )
    }),
  )
  for (const id of checker.ids()) {
    for (;;) {
      const found = await untilSuccess(runtime, () => all.find<Count, Verdict>(prefix + id))
      checker.read(id, found)
      if (found === undefined || found.status === 'settled') break
      await sleep(runtime.timers, 200)
    }
  }
}

/** Failures with a known shape are part of life here; anything else fails the run. */
async function attempt(work: () => Promise<void>): Promise<void> {
  try {
    await work()
  } catch (error) {
    if (error instanceof HoldfastError && error.outcome !== 'invalid') return
    throw error
  }
}
