/**
 * Drops the generations that no process uses: the old one after a deploy, and the new one after a rollback.
 *
 * While there are several, each process sends heartbeats for those that it needs, by rewriting a register. Another
 * process measures on its own clock how long that register has not changed, so no clocks are compared. An unused
 * generation is first retired, and dropped only when no process can have a view in which it is live.
 */
import { errorText } from '../../../core/errors/describe-error.ts'
import {
  InvalidArgumentError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { type Catalog, type View, viewAgeMaxMs } from './catalog.ts'
import type { IndexContext } from './context.ts'
import {
  type Generation,
  isLive,
  registerId,
  registerKinds,
  rejectsName,
  retriesName,
  stateName,
  storedName,
} from './generations.ts'

const heartbeatMs = 4_000
/** A higher generation is kept for longer, so that a deploy that is restarting does not lose its progress. */
const unusedMs = { lower: 20_000, higher: 600_000 }
const retiredMs = viewAgeMaxMs + 1_000

/** @returns a function to call with each new view. */
export function createRetirement(context: IndexContext, catalog: Catalog) {
  const { clock } = context.node.runtime
  const unchanged = new Map<number, { readonly state: string; readonly sinceMs: number }>()
  let heartbeatDueMs = 0
  let lastViewMs = 0

  async function sendHeartbeats({ live, own, serving }: View): Promise<void> {
    if (live.length < 2 || clock.monotonicMs() < heartbeatDueMs) return
    for (const used of new Set([own, serving]))
      if (used !== undefined) await catalog.registers.replace(registerId('used', used), true)
    heartbeatDueMs = clock.monotonicMs() + heartbeatMs
  }

  /** For how long neither the generation, its heartbeat nor the phase of this process's own generation has changed. */
  function measureUnchangedMs(view: View, generation: Generation): number {
    const { number, attempt, phase } = generation
    const heartbeat = view.registers.get(registerId('used', generation))?.version
    const state = [attempt, phase, heartbeat, view.own?.phase].join()
    const last = unchanged.get(number)
    if (last?.state === state) return view.readAtMs - last.sinceMs
    unchanged.set(number, { state, sinceMs: clock.monotonicMs() })
    return 0
  }

  return async (view: View): Promise<void> => {
    // The others could not send heartbeats during an outage either.
    if (clock.monotonicMs() - lastViewMs > viewAgeMaxMs) unchanged.clear()
    await sendHeartbeats(view)
    lastViewMs = clock.monotonicMs()
    const { own } = view
    for (const generation of view.generations) {
      const idleMs = measureUnchangedMs(view, generation)
      if (generation.phase === 'retired' && idleMs >= retiredMs)
        await dropRetired(context, catalog, generation)
      if (own?.phase !== 'ready' || generation === own || !isLive(generation)) continue
      if (idleMs < unusedMs[generation.number < own.number ? 'lower' : 'higher']) continue
      await retire(context, catalog, generation, own)
    }
  }
}

async function retire(
  { node }: IndexContext,
  catalog: Catalog,
  generation: Generation,
  own: Generation,
) {
  // The generation that stays may have no record yet.
  await catalog.setPhase(own, 'ready')
  const readyUntilMs = generation.phase === 'ready' ? node.runtime.clock.wallMs() : undefined
  await catalog.setPhase({ ...generation, readyUntilMs }, 'retired')
}

/** Stored, as a part of the names of followers. */
export const followerLabel = (index: string, generation: Generation): string =>
  JSON.stringify(storedName(index, generation))

async function dropStored(context: IndexContext, generation: Generation): Promise<void> {
  const { store, name, source } = context
  await store.drop?.(storedName(name, generation))
  await store.drop?.(retriesName(name, generation))
  await store.drop?.(rejectsName(name, generation))
  await (await source?.changes.reader())?.forget(followerLabel(name, generation))
}

async function dropRetired(context: IndexContext, catalog: Catalog, generation: Generation) {
  await dropStored(context, generation)
  for (const kind of registerKinds)
    await catalog.registers.replace(registerId(kind, generation), undefined)
  await catalog.setPhase(generation, 'dropped')
  context.node.observer.event('searchGenerationDropped', {
    index: context.name,
    generation: generation.number,
  })
}

/** Resolves when it is gone. */
export async function dropGeneration(
  context: IndexContext,
  catalog: Catalog,
  number: number,
): Promise<void> {
  const { node, name, signal } = context
  if (number === context.generation) {
    throw new InvalidArgumentError(
      `generation ${number} is that of the search index "${name}" itself; expected another one, or drop() without options`,
    )
  }
  const view = await catalog.read(0)
  const { generations } = view
  const own = view.isReader && view.serving?.number === context.generation ? view.serving : view.own
  const generation = generations.find((one) => one.number === number)
  if (generation === undefined || generation.phase === 'dropped') return
  if (own?.phase !== 'ready') {
    throw new UnavailableError(
      `generation ${context.generation} of the search index "${name}" is not ready, so generation ${number} was not dropped; wait for ready()`,
    )
  }
  await inSeveralSteps(`generation ${number} of the search index "${name}"`, async () => {
    await retire(context, catalog, generation, own)
    // If this is interrupted, any process completes it.
    await sleep(node.runtime.timers, retiredMs, { signal })
    const isRetired = (one: Generation) => one.number === number && one.phase === 'retired'
    if ((await catalog.read(0)).generations.some(isRetired))
      await dropRetired(context, catalog, generation)
  })
}

async function inSeveralSteps(subject: string, drop: () => Promise<void>): Promise<void> {
  try {
    await drop()
  } catch (cause) {
    throw new OutcomeUnknownError(
      `${subject} may be dropped in part; it is safe to repeat: ${errorText(cause)}`,
      { cause },
    )
  }
}

/** The state goes last, so that a repetition finds what is left. */
export async function dropIndex(context: IndexContext, { generations }: View): Promise<void> {
  const { name, generation: number, layout, store } = context
  const last = generations.find((one) => one.number === number)?.attempt ?? 0
  // A crash may have left these without a record.
  const unrecorded = [
    { number: 1, attempt: 0 },
    { number, attempt: last + 1 },
  ].map((one): Generation => ({ ...one, phase: 'filling', layout }))
  await inSeveralSteps(`the search index "${name}"`, async () => {
    for (const generation of [...generations, ...unrecorded]) await dropStored(context, generation)
    await store.drop?.(stateName(name))
  })
}
