/**
 * This process's view of the generations of an index (`generations.ts`), and their open shards. The generations are
 * stored in registers, small versioned documents in an index of their own.
 *
 * Nothing notifies a process of a change. Instead each use states how old a view may be, and a process that changes a
 * generation waits out those ages (`viewAgeMaxMs`, `writeViewAgeMaxMs`) before it relies on all processes knowing.
 */
import {
  CapabilityMissingError,
  ConfigurationError,
  outcomeOf,
} from '../../../core/errors/errors.ts'
import { withoutContext } from '../../../core/runtime/lifecycle/continuation.ts'
import { withEncryption } from '../encrypted-shards.ts'
import { createIndexShards, type IndexShards } from '../index-shards.ts'
import { describeLayout } from '../layout.ts'
import type { IndexContext } from './context.ts'
import {
  followedId,
  fromRecords,
  type Generation,
  isLive,
  type Phase,
  readLayout,
  stateName,
  storedName,
  toRecord,
} from './generations.ts'
import { createRegisters, type Register, type Registers } from './registers.ts'

export interface View {
  /** The monotonic time at which the read began. */
  readonly readAtMs: number
  /** By rising number. */
  readonly generations: readonly Generation[]
  /** Those that get writes. */
  readonly live: readonly Generation[]
  /** Whether the index follows a table, and this process has no `source`. It then neither builds nor keeps a generation. */
  readonly isReader: boolean
  /** The one that the processes with `source` search. */
  readonly followed: Generation | undefined
  /** That of this process's definition, if it is live and the process is no reader. */
  readonly own: Generation | undefined
  /** The one that this process searches. */
  readonly serving: Generation | undefined
  readonly registers: ReadonlyMap<string, Register>
}

export interface Catalog {
  readonly registers: Registers
  readonly latest: View | undefined
  /** Returns a view whose read began at most `ageMs` before this call. With 0 it has all that was stored before the call. */
  read(ageMs: number): Promise<View>
  /**
   * Returns a view that is recent enough for a call, and creates the index if it has no generation.
   * @throws {ConfigurationError} the generation of this process is stored with another layout.
   */
  usable(): Promise<View & { readonly serving: Generation }>
  /** Creates the generation of this process, to which all processes then write. */
  announce(view: View): Promise<void>
  setPhase(generation: Generation, phase: Phase): Promise<void>
  shardsOf(generation: Generation): IndexShards
  /** A list of ids beside a generation, by its stored name. */
  listOf(name: string): Registers
}

/** No call uses an older view. A retired generation is dropped only after this time. */
export const viewAgeMaxMs = 7_000
/** A write ends with a view of at most this age. A fill begins only after this time, so it finds the writes that missed it. */
export const writeViewAgeMaxMs = 1_000

export function createCatalog(context: IndexContext): Catalog {
  const { node, name, generation: number, layout } = context
  const { clock, timers } = node.runtime
  const registers = createRegisters(context, stateName(name))
  const { shardsOf, closeExcept } = createOpenShards(context)
  const lists = new Map<string, Registers>()
  let latest: View | undefined
  /** The newest read in flight, which callers share if it is recent enough for them. */
  let reading: { readonly atMs: number; readonly view: Promise<View> } | undefined
  /** Reads are numbered, so that one which ends late does not replace the view of a newer one. */
  const turns = { begun: 0, ended: 0 }
  /** The last view whose layout `usable` has checked. */
  let checked: View | undefined

  function read(ageMs: number): Promise<View> {
    const nowMs = clock.monotonicMs()
    if (latest !== undefined && nowMs - latest.readAtMs < ageMs) return Promise.resolve(latest)
    if (reading !== undefined && nowMs - reading.atMs < ageMs) return reading.view
    const turn = ++turns.begun
    const view = withoutContext(timers, async () => {
      try {
        const found = await readView(context, registers, nowMs)
        if (turn > turns.ended) {
          turns.ended = turn
          latest = found
          closeExcept(found.live)
        }
        return found
      } finally {
        if (turn === turns.begun) reading = undefined
      }
    })
    reading = { atMs: nowMs, view }
    return view
  }

  const setPhase = (generation: Generation, phase: Phase): Promise<void> =>
    registers.write(toRecord({ ...generation, phase }))

  async function announce({ generations, live }: View): Promise<void> {
    const earlier = generations.find((one) => one.number === number)
    // The same number can be built again only after it has been dropped, which needs its record.
    if (earlier !== undefined && earlier.phase !== 'dropped') return
    const isFirst = number === 1 && generations.length === 0
    const attempt = isFirst ? 0 : (earlier?.attempt ?? 0) + 1
    const own: Generation = { number, attempt, phase: 'filling', layout }
    await createStored(context, own)
    // An index that only has generation 1 needs no records. They are written for all once there is a second generation.
    if (isFirst) return
    for (const generation of [...live, own]) await registers.write(toRecord(generation))
  }

  let creating: Promise<View> | undefined
  async function create(empty: View): Promise<View> {
    try {
      await announce(empty)
      return await read(0)
    } finally {
      creating = undefined
    }
  }

  async function usable(): Promise<View & { readonly serving: Generation }> {
    let view = await read(viewAgeMaxMs)
    while (view.serving === undefined) {
      creating ??= create(view)
      view = await creating
    }
    if (checked !== view && view.own !== undefined) requireSameLayout(context, view.own)
    checked = view
    return view as View & { readonly serving: Generation }
  }

  return {
    registers,
    get latest() {
      return latest
    },
    read,
    usable,
    announce,
    setPhase,
    shardsOf,
    listOf(listName) {
      const list = lists.get(listName) ?? createRegisters(context, listName)
      lists.set(listName, list)
      return list
    },
  }
}

async function readView(context: IndexContext, state: Registers, readAtMs: number): Promise<View> {
  const registers = new Map<string, Register>()
  for await (const page of state.pages()) for (const one of page) registers.set(one.id, one)
  const generations = fromRecords(context.name, registers.values())
  // The first generation gets its record before another becomes ready.
  if (!generations.some(({ number, phase }) => number === 1 || phase === 'ready'))
    generations.unshift(...(await findUnrecorded(context)))
  const live = generations.filter(isLive)
  const isReader = context.source === undefined && registers.has(followedId)
  const followed = live.find(({ number }) => number === registers.get(followedId)?.value)
  const own = isReader ? undefined : live.find(({ number }) => number === context.generation)
  const ready = live.filter(({ phase }) => phase === 'ready')
  const serving = [own, followed, ready.at(-1)].find((one) => one?.phase === 'ready') ?? live[0]
  return { readAtMs, generations, live, isReader, followed, own, serving, registers }
}

/**
 * Returns generation 1 if the engine has an index under the user's own name. A driver that cannot tell is assumed to
 * have it.
 */
async function findUnrecorded({ store, name, layout }: IndexContext): Promise<Generation[]> {
  const text = store.layoutOf
    ? await store.layoutOf(name)
    : describeLayout({ ...layout, format: 1, isEncrypted: false })
  if (text === undefined) return []
  return [{ number: 1, attempt: 0, phase: 'ready', layout: readLayout(name, text) }]
}

function requireSameLayout({ name, layout }: IndexContext, stored: Generation): void {
  const { format, isEncrypted } = stored.layout
  const defined = describeLayout({ ...layout, format, isEncrypted })
  if (defined === describeLayout(stored.layout)) return
  throw new ConfigurationError(
    `the search index "${name}" is defined as (${defined}); expected (${describeLayout(stored.layout)}), as its generation ${stored.number} is stored. Nothing was changed: raise \`generation\` to rebuild it`,
  )
}

function openStored(
  context: IndexContext,
  generation: Generation,
  mustExist: boolean,
): IndexShards {
  const { shards, copies } = generation.layout
  const definition = {
    index: storedName(context.name, generation),
    layout: describeLayout(generation.layout),
    shards,
    copies,
    confirmedBy: Math.min(copies, context.confirmedBy ?? copies),
    mustExist,
  }
  const { encryption } = context.node
  // A key rotation also reports the generations that are not encrypted.
  encryption.recordUsage?.('search', definition.index)
  const opened = createIndexShards(context, definition)
  return generation.layout.isEncrypted
    ? withEncryption(opened, encryption, definition.index)
    : opened
}

/** The engine admits one layout for a name, which decides between processes that create a generation at once. */
async function createStored(context: IndexContext, generation: Generation): Promise<void> {
  const shards = openStored(context, generation, false)
  const opening = shards.sets.map((set) => set.open())
  try {
    // The first generation works while some of its shards are down.
    await (generation.attempt === 0
      ? Promise.any(opening).catch(() => opening[0])
      : Promise.all(opening))
  } catch (error) {
    const name = storedName(context.name, generation)
    const text = outcomeOf(error) === 'invalid' ? await context.store.layoutOf?.(name) : undefined
    if (text !== undefined)
      requireSameLayout(context, { ...generation, layout: readLayout(name, text) })
    throw error
  } finally {
    shards.close()
  }
}

function createOpenShards(context: IndexContext) {
  const opened = new Map<string, IndexShards>()
  const keys = new WeakMap<Generation, string>()
  /** After `drop()`, a name can return with another layout. */
  function keyOf(generation: Generation): string {
    const key =
      keys.get(generation) ??
      `${storedName(context.name, generation)} ${describeLayout(generation.layout)}`
    keys.set(generation, key)
    return key
  }
  return {
    shardsOf(generation: Generation): IndexShards {
      // A missing shard is an error, not an empty one. Only a replica can be filled again, and the first generation creates shards on first use.
      const mustExist = generation.attempt > 0 && generation.layout.copies === 1
      const shards = opened.get(keyOf(generation)) ?? openStored(context, generation, mustExist)
      opened.set(keyOf(generation), shards)
      return shards
    },
    closeExcept(live: readonly Generation[]): void {
      for (const [key, shards] of opened) {
        if (live.some((generation) => keyOf(generation) === key)) continue
        opened.delete(key)
        shards.close()
      }
    },
  }
}

/** @throws {CapabilityMissingError} the driver lacks the optional methods. */
export function requireGenerations({ store, name }: Pick<IndexContext, 'store' | 'name'>): void {
  if (store.layoutOf && store.drop) return
  throw new CapabilityMissingError(
    `the driver of the search index "${name}" has no layoutOf() or drop(); expected them for \`generation\`, \`source\` and drop()`,
  )
}
