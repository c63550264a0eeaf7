/**
 * How a singleton node replaces a part. Other bundles still hold the handles of the earlier definition and may have calls in
 * flight, so the earlier part passes new calls on, and stops only when it is idle.
 *
 * All definitions of one kind and name share a `Slot`. `forwardCalls` makes the methods of each handle call the definition
 * that is `serving` there, and counts the calls in flight. When a new definition is added, the `Rule` of its kind decides what
 * `replace` does with the earlier one:
 *
 *   staysOpen            It is not stopped before the node is, and may be collected.
 *   starts: 'first'      It serves until the new one has started, and is then retired.
 *   starts: 'beside'     It is retired at once, and so is a tool. The new one does not wait.
 *   otherwise            It is retired at once, and the new one starts when it has stopped.
 *
 * To retire a definition is to let it take no more work, wait for its calls, and stop it.
 */

import type { Part } from '../../core/ports/node.ts'
import type { Timers } from '../../core/runtime/clock.ts'
import type { OpenOnce } from '../../core/runtime/lifecycle/open-once.ts'

export interface Entry {
  readonly kind: string
  readonly name: string
  readonly options: object
  readonly part: Part
  readonly start: OpenOnce<void>
}

/** The exceptions, by kind. By default the earlier part stops, and a source or worker starts only after that. */
interface Rule {
  /** It holds connections or replicated state, so the first definition stays. */
  readonly isFixed?: true
  /** It has no background work, and workers or held leases depend on it, so it stays open while it is reachable. */
  readonly staysOpen?: true
  /** Its handles keep their own schema and version, like a process of the previous release. */
  readonly keepsCalls?: true
  /** Its options do not show what it runs, so each definition replaces it. */
  readonly isAlwaysNew?: true
  /** `beside`: it starts while the earlier part drains. `first`: the earlier part serves until it has started. */
  readonly starts?: 'beside' | 'first'
  /** The property that the feature returns instead of the part. */
  readonly handle?: string
  /** The kind of a part with the same name, which cannot outlive this one. */
  readonly dependent?: string
}

const each = (kinds: string, rule: Rule) => kinds.split(', ').map((kind) => [kind, rule] as const)

const rules = new Map<string, Rule>([
  ...each('database, shards, read-write split, replication, agent, inspectable', { isFixed: true }),
  ...each('state machine, consensus, keyspace, dht, gossip, membership', { isFixed: true }),
  ...each('background job, workflow, workflow version, queue, topic, group, topic-group', {
    staysOpen: true,
    keepsCalls: true,
  }),
  ...each('lock, semaphore, read-write lock, fence, election, discovery', { staysOpen: true }),
  ...each('limiter, policy, aggregate', { staysOpen: true }),
  ...each('job worker, workflow worker', { isAlwaysNew: true, starts: 'beside' }),
  ...each('consumer, group-consumer, cache journal', { isAlwaysNew: true }),
  ...each('service, configuration', { starts: 'first' }),
  ['schedule', { starts: 'beside' }],
  ['schedules', { isAlwaysNew: true }],
  ['cache', { dependent: 'cache journal' }],
  ['client', { handle: 'methods' }],
  ['rollout', { handle: 'verbs' }],
])

export const ruleOf = (kind: string): Rule =>
  rules.get(kind) ?? (kind.startsWith('copies of ') ? { isFixed: true } : {})

/** What all definitions of one kind and name share. */
interface Slot {
  readonly key: string
  /** The definition that gets the calls of all handles. */
  serving: Tracked | undefined
  /** Those that serve until a successor has started. */
  readonly outgoing: Tracked[]
  /** Resolves when the earlier definitions have stopped. */
  vacated?: Promise<void> | undefined
}

/** One definition. */
interface Tracked {
  readonly entry: Entry
  readonly slot: Slot
  /** The handle's own methods and getters. */
  readonly members: Map<PropertyKey, Method>
  readonly handle: object
  readonly dependent: Entry | undefined
  /** The forwarded calls that are in flight here. */
  calls: number
  onIdle?: () => void
  /** Set when its retirement begins. Resolves when it has stopped. */
  retired?: Promise<void>
}

type Method = (...values: unknown[]) => unknown

export interface Replacements {
  add(key: string, entry: Entry, earlier: Entry | undefined, dependent: Entry | undefined): void
  /** Calls `start` when the earlier definitions allow it, unless the entry was replaced by then. */
  start(entry: Entry, start: () => Promise<void>): Promise<void>
  /** Waits for the start, but not for a long drain before it: the handler that drains may be the caller. */
  waitForStart(entry: Entry): Promise<void>
  keyOf(part: object): string | undefined
  /** The replaced parts that have not stopped. */
  remaining(): [string, Entry][]
}

export interface ReplacementContext {
  readonly timers: Timers
  onStopFailed(key: string, error: unknown): void
}

const drainWaitMs = 1_000

export function createReplacements({ timers, onStopFailed }: ReplacementContext): Replacements {
  const byPart = new WeakMap<object, Tracked>()
  /** Replaced definitions that will stop, and have not yet. */
  const draining = new Set<Tracked>()
  /** Replaced definitions that stay open. */
  const open = new Set<WeakRef<Tracked>>()
  const trackedOf = ({ part }: Entry): Tracked => byPart.get(part) as Tracked

  async function stopWhenIdle(tracked: Tracked): Promise<void> {
    const { part, start } = tracked.entry
    draining.add(tracked)
    try {
      await Promise.all([part.quiesce?.(), start.settled()])
      if (tracked.calls > 0) await new Promise<void>((resolve) => (tracked.onIdle = resolve))
      if (tracked.dependent) await retire(trackedOf(tracked.dependent))
      await part.stop()
    } catch (error) {
      onStopFailed(tracked.slot.key, error)
    }
    draining.delete(tracked)
  }

  const retire = (tracked: Tracked): Promise<void> => (tracked.retired ??= stopWhenIdle(tracked))

  function replace(earlier: Tracked): void {
    const { slot, entry } = earlier
    const { staysOpen, starts } = ruleOf(entry.kind)
    if (staysOpen) {
      for (const reference of open) if (reference.deref() === undefined) open.delete(reference)
      open.add(new WeakRef(earlier))
      return
    }
    if (starts === 'first') {
      draining.add(earlier)
      slot.outgoing.push(earlier)
      return
    }
    const retired = retire(earlier)
    const isTool = (entry.part.role ?? 'tool') === 'tool'
    if (starts === 'beside' || isTool) return
    const vacated = Promise.all([slot.vacated, retired]).then(() => {
      if (slot.vacated === vacated) slot.vacated = undefined
    })
    slot.vacated = vacated
  }

  return {
    add(key, entry, earlier, dependent) {
      const { part } = entry
      if (byPart.has(part)) return
      const rule = ruleOf(entry.kind)
      const previous = earlier && trackedOf(earlier)
      const slot = previous?.slot ?? { key, serving: undefined, outgoing: [] }
      const handle = rule.handle === undefined ? part : Reflect.get(part, rule.handle)
      const tracked: Tracked = { entry, slot, handle, dependent, members: new Map(), calls: 0 }
      byPart.set(part, tracked)
      // The handles of a workflow reach only its client, which must keep the part from being collected.
      if (entry.kind === 'workflow') byPart.set(Reflect.get(part, 'client'), tracked)
      if (!rule.keepsCalls && !rule.isFixed) forwardCalls(tracked)
      const servesAfterStart =
        rule.starts === 'first' && slot.serving?.entry.start.attempt !== undefined
      if (!servesAfterStart) slot.serving = tracked
      if (previous) replace(previous)
    },
    async start(entry, start) {
      const tracked = trackedOf(entry)
      const { slot } = tracked
      if (slot.vacated) await slot.vacated
      if (tracked.retired) return
      const outgoing = [...slot.outgoing]
      if (outgoing.length === 0) return start()
      await Promise.all(outgoing.map((earlier) => earlier.entry.start.settled()))
      await start()
      slot.serving = tracked
      for (const earlier of outgoing.filter(({ retired }) => !retired)) {
        slot.outgoing.splice(slot.outgoing.indexOf(earlier), 1)
        void retire(earlier)
      }
    },
    waitForStart: (entry) =>
      new Promise((resolve, reject) => {
        const { vacated } = trackedOf(entry).slot
        const timer = vacated && timers.schedule(drainWaitMs, resolve)
        void vacated?.then(() => timer?.cancel())
        entry.start().then(resolve, reject)
      }),
    keyOf: (part) => byPart.get(part)?.slot.key,
    remaining: () =>
      [...draining, ...[...open].flatMap((reference) => reference.deref() ?? [])].map(
        ({ slot, entry }) => [slot.key, entry],
      ),
  }
}

const lifecycleMembers: readonly PropertyKey[] = [
  'start',
  'quiesce',
  'windDown',
  'stop',
  'signal',
  Symbol.asyncDispose,
]

/** Changes the handle in place, because features find their internals by its identity. */
function forwardCalls(own: Tracked): void {
  const { handle, slot, members } = own
  for (const name of Reflect.ownKeys(handle)) {
    if (handle === own.entry.part && lifecycleMembers.includes(name)) continue
    const { value, get, configurable } = Object.getOwnPropertyDescriptor(handle, name) ?? {}
    const member: Method = get ?? value
    if (typeof member !== 'function' || !configurable) continue
    members.set(name, member)
    // A proxy keeps the function's name and properties.
    const forwarding = new Proxy(member, {
      apply(_member, _self, values) {
        const target = slot.serving?.members.has(name) ? slot.serving : own
        const result = Reflect.apply(target.members.get(name) as Method, target.handle, values)
        return get ? result : countCall(target, result)
      },
    })
    Object.defineProperty(handle, name, get ? { get: forwarding } : { value: forwarding })
  }
}

/** Counts a promise until it settles, and an async iterable while it is iterated. */
function countCall(tracked: Tracked, result: unknown): unknown {
  if (result instanceof Promise) return result.finally(beginCall(tracked))
  const iterate = (result as Partial<AsyncIterable<unknown>> | undefined)?.[Symbol.asyncIterator]
  if (iterate === undefined) return result
  Reflect.set(result as object, Symbol.asyncIterator, (): AsyncIterableIterator<unknown> => {
    const iterator = iterate.call(result)
    const end = beginCall(tracked)
    async function step(name: keyof typeof iterator, value: unknown) {
      let next: IteratorResult<unknown> = { done: true, value }
      try {
        next = (await iterator[name]?.(value)) ?? next
        return next
      } finally {
        if (next.done) end()
      }
    }
    const counted: AsyncIterableIterator<unknown> = {
      next: (value?: unknown) => step('next', value),
      return: (value) => step('return', value),
      ...(iterator.throw && { throw: (error) => step('throw', error) }),
      [Symbol.asyncIterator]: () => counted,
    }
    return counted
  })
  return result
}

function beginCall(tracked: Tracked): () => void {
  let hasEnded = false
  tracked.calls += 1
  return () => {
    if (hasEnded) return
    hasEnded = true
    tracked.calls -= 1
    if (tracked.calls === 0) tracked.onIdle?.()
  }
}
