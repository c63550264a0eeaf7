/**
 * The registry of a node's parts. A part is an instance of a feature, such as one queue. It is unique by kind and name, and
 * starts and stops with the node.
 *
 * The registry only moves forward: created, `start` (later parts start at once), `beginStop` (only new tools can be defined),
 * and `close` (nothing can).
 *
 * Defining a name again returns the existing part if the options are equal, and otherwise throws. A singleton node expects
 * reloaded code, so it replaces the part instead (`singleton/replacement.ts`), and retries a late start that fails.
 */

import { ClosedError, InvalidArgumentError, LimitExceededError } from '../core/errors/errors.ts'
import { requireFunction, requireOptions, requireText } from '../core/options/arguments.ts'
import type { Part } from '../core/ports/node.ts'
import type { Timers } from '../core/runtime/clock.ts'
import { withoutContext } from '../core/runtime/lifecycle/continuation.ts'
import { openOnce } from '../core/runtime/lifecycle/open-once.ts'
import { firstDifference } from './same-options.ts'
import {
  createReplacements,
  type Entry,
  type ReplacementContext,
  ruleOf,
} from './singleton/replacement.ts'

export interface PartRegistry {
  find(kind: string, name: string): Part | undefined
  /** Such as `queue "orders"`. */
  keys(): readonly string[]
  had(kind: string, name: string, part: object): boolean
  part<Instance extends Part>(
    kind: string,
    name: string,
    options: object,
    create: () => Instance,
  ): Instance
  /** Starts every part that has not started. Parts that are created later start at once. */
  start(): Promise<void>
  /** Returns the names of the sources and workers, and how many of them have not been started. */
  running(): { readonly names: readonly string[]; readonly waiting: number }
  /** Returns the parts of this role by their keys, including replaced ones that have not stopped. */
  withRole(role: Role): readonly (readonly [key: string, part: Part])[]
  /** The work in flight of all parts. */
  workInFlight(): number
  /** From now on, only tools can be defined. Running code may be the first to need one. */
  beginStop(): void
  /** From now on, nothing can be defined. */
  close(): void
  clear(): void
}

export type Role = NonNullable<Part['role']>

export interface SingletonContext extends ReplacementContext {
  /** A definition with other options was not applied. */
  onKept(key: string, difference: string): void
  retryStart(
    key: string,
    signal: AbortSignal,
    start: (failures: number) => Promise<void>,
  ): Promise<void>
}

/** The limit for each kind. Names should be constants in code; values from data belong in keys. */
const namesMax = 1_000

const roleOf = ({ part }: Entry): Role => part.role ?? 'tool'

const stoppedError = (key: string): ClosedError =>
  new ClosedError(`the node was stopped; ${key} can no longer be defined`)

/** @param onStartFailed called when a part that was created after the node started fails to start. */
export function createPartRegistry(
  timers: Timers,
  onStartFailed: (part: string, error: unknown) => void,
  beforeStart?: (kind: string, name: string) => Promise<void> | undefined,
  singleton?: SingletonContext,
): PartRegistry {
  const replacements = singleton && createReplacements(singleton)
  const entries = new Map<string, Entry>()
  const unlisten = new WeakMap<Entry, () => void>()
  let hasStarted = false
  let isStopping = false
  let isClosed = false

  function createEntry(kind: string, name: string, options: object, part: Part): Entry {
    async function startPart(): Promise<void> {
      if (singleton && isStopping) return
      const before = beforeStart?.(kind, name)
      if (before === undefined) return part.start?.()
      await before
      if (!part.signal.aborted) await part.start?.()
    }
    const start = openOnce(() =>
      withoutContext(timers, () => replacements?.start(entry, startPart) ?? startPart()),
    )
    const entry: Entry = { kind, name, options, part, start }
    return entry
  }

  /** A part that stops by itself frees its name. During a shutdown it stays, so that the node still waits for it. */
  function add(entry: Entry, key: string): void {
    entries.set(key, entry)
    const unregister = (): void => {
      if (entries.get(key) === entry && !isStopping) entries.delete(key)
    }
    const { signal } = entry.part
    signal.addEventListener('abort', unregister, { once: true })
    // A signal may be shared, and outlive the part.
    if (singleton) unlisten.set(entry, () => signal.removeEventListener('abort', unregister))
    if (hasStarted) startLate(entry, key)
  }

  function startLate(entry: Entry, key: string): void {
    entry.part.onLateStart?.()
    const first = entry.start()
    const isWanted = (): boolean => !isStopping && (!singleton || entries.get(key) === entry)
    async function attempt(failures: number): Promise<void> {
      if (isWanted()) await (failures === 0 ? first : entry.start())
    }
    const started = singleton
      ? first.catch(() => singleton.retryStart(key, entry.part.signal, attempt))
      : first
    started.catch((error: unknown) => {
      // A start that a shutdown or a replacement interrupts is not a failure.
      if (isWanted()) onStartFailed(key, error)
    })
  }

  function requireRoom(kind: string, key: string): void {
    let sameKind = 0
    for (const entry of entries.values()) if (entry.kind === kind) sameKind += 1
    if (sameKind < namesMax) return
    throw new LimitExceededError(
      `${key} exceeds the limit of ${namesMax} names for one kind of feature; use a fixed name, and put values from your data in the key`,
    )
  }

  /** @throws {InvalidArgumentError} the options differ, and the part cannot be replaced. */
  function isReused(key: string, existing: Entry, options: object): boolean {
    const { kind, name } = existing
    if (singleton && ruleOf(kind).isAlwaysNew) return false
    const difference = firstDifference(existing.options, options)
    if (difference === undefined) return true
    // Two kinds of transaction never share a name.
    if (singleton && kind !== 'global transaction') {
      if (!ruleOf(kind).isFixed) return false
      singleton.onKept(key, difference)
      return true
    }
    throw new InvalidArgumentError(
      `${key} is defined already, with another ${difference}; define it once and import it`,
      { details: { kind, name, difference } },
    )
  }

  return {
    find: (kind, name) => entries.get(`${kind} "${name}"`)?.part,
    keys: () => [...entries.keys()],
    had: (kind, name, part) => replacements?.keyOf(part) === `${kind} "${name}"`,
    part(kind, name, options, create) {
      requireText('kind of the part', kind, 100)
      requireText(`name of the ${kind}`, name, 200)
      requireOptions(`options of the ${kind} "${name}"`, options)
      requireFunction(`make of the ${kind} "${name}"`, create)
      const key = `${kind} "${name}"`
      const existing = entries.get(key)
      if (existing && isReused(key, existing, options))
        return existing.part as ReturnType<typeof create>
      if (isClosed || (isStopping && existing)) throw stoppedError(key)
      if (existing === undefined) requireRoom(kind, key)
      // `create` may define a dependent part, such as the journal of a cache. Only one that it has defined belongs to this
      // part.
      const dependentKey = `${ruleOf(kind).dependent} "${name}"`
      const earlierDependent = entries.get(dependentKey)
      const part = create()
      // The role is known only once the part exists.
      if (isStopping && (part.role ?? 'tool') !== 'tool') {
        part.stop({ drainMs: 0 }).catch((error: unknown) => onStartFailed(key, error))
        throw stoppedError(key)
      }
      const entry = createEntry(kind, name, options, part)
      const dependent = entries.get(dependentKey)
      if (existing) unlisten.get(existing)?.()
      replacements?.add(
        key,
        entry,
        existing,
        dependent === earlierDependent ? undefined : dependent,
      )
      add(entry, key)
      return part
    },
    async start() {
      const first = [...entries.values()].filter(({ part }) => part.startsFirst)
      if (first.length > 0) {
        await Promise.all(first.map((entry) => entry.start()))
        if (isStopping) return
      }
      hasStarted = true
      const results = await Promise.allSettled(
        [...entries.values()].map((entry) => replacements?.waitForStart(entry) ?? entry.start()),
      )
      for (const result of results) if (result.status === 'rejected') throw result.reason
    },
    running() {
      const active = [...entries].filter(([, entry]) => roleOf(entry) !== 'tool')
      const waiting = active.filter(
        ([, { start, part }]) => start.attempt === undefined && !part.isStartOptional,
      ).length
      return { names: active.map(([key]) => key), waiting }
    },
    withRole: (role) =>
      [...entries, ...(replacements?.remaining() ?? [])]
        .filter(([, entry]) => roleOf(entry) === role)
        .map(([key, { part }]) => [key, part]),
    workInFlight: () =>
      [...entries.values()].reduce((sum, { part }) => sum + (part.workInFlight?.() ?? 0), 0),
    beginStop() {
      isStopping = true
    },
    close() {
      isClosed = true
    },
    clear: () => entries.clear(),
  }
}
